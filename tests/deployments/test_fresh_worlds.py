"""`soak --fresh` accounts for each world, also for one that hangs or kills its process."""

import os
import signal
from pathlib import Path

from harness.sandbox import until


def start(sandbox, *flags):
    return sandbox.start("soak", sandbox.program("soak"), "--fresh", "--seed", "1", "--jobs", "1", *flags)


def child_of(run):
    """Waits until the run has a process for its worlds, and returns the id of that."""
    children = Path(f"/proc/{run.pid}/task/{run.pid}/children")
    until("a world runs", lambda: children.read_text())
    return int(children.read_text().split()[0])


def test_each_mode_runs(sandbox):
    assert start(sandbox, "--seeds", "12").wait() == 0
    assert "0 of 12 worlds have failed" in sandbox.log("soak")


def test_run_fails_if_a_mode_has_no_world(sandbox):
    assert start(sandbox, "--seeds", "1").wait() == 1
    assert "--mode files  <- fewer than 1" in sandbox.log("soak")


def test_world_that_hangs_fails_and_the_next_one_runs(sandbox):
    assert start(sandbox, "--seeds", "2", "--at-least", "2", "--patience", "0").wait() == 1
    log = sandbox.log("soak")
    assert "2 times: the world hangs, in --mode safety" in log
    assert "soak -- --mode safety --seed 2 --seeds 1" in log


def test_interrupted_run_lists_the_world_whose_process_has_died(sandbox):
    run = start(sandbox, "--minutes", "10", "--at-least", "20")
    os.kill(child_of(run), signal.SIGKILL)
    until("the failure is reported", lambda: "has died" in sandbox.log("soak"))
    run.send_signal(signal.SIGINT)
    assert run.wait() == 1
    assert "1 times: the process has died, in --mode safety" in sandbox.log("soak")

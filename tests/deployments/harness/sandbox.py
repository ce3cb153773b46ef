"""The processes, ports, mounts and threads of one test, and the functions that wait or skip.

This module and `servers` do not import pytest, because benches/outages also uses them.
"""

import multiprocessing
import os
import select
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar
from unittest import SkipTest

from harness.ports import HOST, free_ports

T = TypeVar("T")

ROOT = Path(__file__).resolve().parents[3]
DEPLOY = ROOT / "deploy"
# The seconds after which a test that hangs fails. This is no requirement for the speed of the servers.
PATIENCE = 180


def until(what: str, condition: Callable[[], T | None]) -> T:
    """Waits until `condition` returns a true value, and returns that value."""
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, f"timed out while waiting until {what}"
        time.sleep(0.1)
    return result


def seconds_until(is_done: Callable[[], object], limit: float = 60) -> float:
    """Waits for a condition, and returns how long that took. Raises `TimeoutError` after `limit` seconds."""
    began = time.monotonic()
    while not is_done():
        if time.monotonic() > began + limit:
            raise TimeoutError(f"the expected state was not reached in {limit} s")
        time.sleep(0.02)
    return time.monotonic() - began


def needs(*tools: str) -> None:
    """Skips the test unless these tools are installed. Each is a program on the `PATH`, or the absolute path of a file."""
    if missing := [tool for tool in tools if not (os.path.exists(tool) if os.path.isabs(tool) else shutil.which(tool))]:
        raise SkipTest(f"needs {', '.join(missing)}")


def run(*command: str | Path) -> str:
    """Runs a command that must succeed, and returns its output."""
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def sh(command: str) -> str:
    return run("sh", "-c", command).strip()


def write(name: str | Path, text: str) -> Path:
    """Writes a file, and returns its absolute path."""
    Path(name).write_text(text, encoding="utf-8")
    return Path(name).resolve()


def free_addresses(count: int) -> list[str]:
    return [f"{HOST}:{port}" for port in free_ports(count)]


class Process(subprocess.Popen[str]):
    """A process from `Sandbox.start`."""

    def tell(self, line: str) -> None:
        print(line, file=self.stdin, flush=True)

    def answer(self) -> str:
        """Returns the next line of output. The process must write only one line for each that it is told."""
        assert self.stdout and select.select([self.stdout], [], [], PATIENCE)[0], f"{self.args!r} does not answer"
        line = self.stdout.readline()
        assert line, f"{self.args!r} has exited"
        return line.strip()

    def ask(self, line: str) -> str:
        self.tell(line)
        return self.answer()


def await_success(*processes: Process) -> None:
    for process in processes:
        assert process.wait(PATIENCE) == 0, f"{process.args!r} exited with {process.returncode}"


def stop(*processes: Process) -> None:
    """Sends SIGTERM to all processes together, and waits until they have exited successfully."""
    for process in processes:
        process.terminate()
    await_success(*processes)


def kill(*processes: Process) -> None:
    """Kills all processes together, with their children."""
    for process in processes:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
    for process in processes:
        process.wait()


class Sandbox:
    """The owner of all that a test starts. `folder` is the current directory, and pytest keeps it after a failure."""

    def __init__(self, folder: Path, programs: Path) -> None:
        self.folder, self.programs = folder, programs
        self.processes: list[Process] = []
        self.mounts: list[Path] = []
        self.threads = ThreadPoolExecutor()
        self.tasks: list[Future[None]] = []
        self.is_closing = threading.Event()
        self.deferred = ExitStack()

    def program(self, name: str) -> Path:
        path = self.programs / name
        assert path.exists(), f"{path} is not built; the stages of .ci/run build what they need"
        return path

    def start(
        self,
        name: str,
        *command: str | Path,
        cwd: Path | None = None,
        env: dict[str, str] | None = None,
        answers: bool = False,
        errors: int | None = None,
        own_cpu_share: bool = False,
    ) -> Process:
        """Starts a process whose environment is only `PATH` and `env`, and appends its output to `NAME.log`.

        With `answers`, the test reads the standard output instead. `errors` is a file descriptor for the standard error.
        With `own_cpu_share`, the process starts a session, because Linux divides the CPUs among sessions.
        """
        with (self.folder / f"{name}.log").open("a") as log:
            process = Process(
                command,
                cwd=cwd,
                env={"PATH": os.environ["PATH"], **(env or {})},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE if answers else log,
                stderr=log if errors is None else errors,
                text=True,
                start_new_session=own_cpu_share,
                process_group=None if own_cpu_share else 0,
            )
        self.processes.append(process)
        return process

    def log(self, pattern: str) -> str:
        """Returns the output of all processes whose names match a glob pattern."""
        return "".join(log.read_text() for log in sorted(self.folder.glob(f"{pattern}.log")))

    def mount(self, *arguments: str | Path, at: Path) -> None:
        """Mounts something until the test ends. The caller must have checked `needs_namespaces`."""
        run("mount", *arguments, at)
        self.mounts.append(at)

    def repeat(self, action: Callable[[], object], interval: float) -> None:
        """Calls `action` on a dedicated thread until the test ends. An exception stops the thread, and fails the test at its end."""

        def loop() -> None:
            while not self.is_closing.wait(interval):
                action()

        self.tasks.append(self.threads.submit(loop))

    def defer(self, action: Callable[[], object]) -> None:
        """Calls `action` when the test ends, before the processes are killed. The last action runs first."""
        self.deferred.callback(action)

    def run_deferred(self) -> None:
        self.deferred.close()

    def close(self) -> None:
        self.is_closing.set()
        try:
            self.run_deferred()
        finally:
            self.threads.shutdown()
            for child in multiprocessing.active_children():
                child.kill()
                child.join()
            kill(*self.processes)
        for path in reversed(self.mounts):
            run("umount", "--lazy", path)
        for task in self.tasks:
            task.result()

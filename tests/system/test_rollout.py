#!/usr/bin/env python3
"""Rolls the example `scheduler` out behind HAProxy, which checks the readiness and never retries.

    tests/system/test_rollout.py target/debug/examples/scheduler [ROLLOUTS]

Under 120 requests a second, all three replicas restart in turn, ten times by default. Then they go 3 → 6 → 3. No request may fail, and no
replica may log a warning.
"""

import os
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.client import HTTPConnection
from pathlib import Path

from test_behind_haproxy import DEFAULTS, PATIENCE, free_addresses, status, until

RATE = 120
# An election makes all replicas unready at once. So the load balancer drops a replica only after two seconds.
BALANCER = """listen app
  bind {front}
  retries 0
  option httpchk GET /quorate/health/ready
  timeout check 2s
  default-server check inter 250 rise 1 fall 8
"""
# Longer than the load balancer needs to notice a stop.
DRAIN_SECONDS = 3


def put(front, name):
    connection = HTTPConnection(front, timeout=10)
    try:
        connection.request("PUT", f"/jobs/{name}", b"content")
        return connection.getresponse().status
    except OSError as error:
        return repr(error)
    finally:
        connection.close()


def send_requests(pool, front, is_done):
    """Sends at a fixed rate, however long the answers take. Returns the number of each status."""
    began, answers = time.monotonic(), []
    while not is_done.wait(max(0, began + len(answers) / RATE - time.monotonic())):
        answers.append(pool.submit(put, front, f"job-{len(answers)}"))
    return Counter(answer.result() for answer in answers)


def main():
    scheduler, rollouts = Path(sys.argv[1]).resolve(), int(sys.argv[2]) if sys.argv[2:] else 10
    haproxy = shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin")
    if not haproxy:
        sys.exit(77)
    front, *addresses = free_addresses(7)
    with ExitStack() as stack:
        folder, running = Path(stack.enter_context(tempfile.TemporaryDirectory())), {}
        log = stack.enter_context((folder / "log").open("a"))

        def run(*command, output):
            environment = os.environ | {"DRAIN_SECONDS": str(DRAIN_SECONDS), "NO_COLOR": "1", "RUST_LOG": "info"}
            # Linux shares the CPUs among sessions, so each process gets a share of its own.
            process = subprocess.Popen(command, cwd=folder, stdout=output, stderr=output, env=environment, start_new_session=True)
            stack.callback(stack.enter_context(process).kill)
            return process

        def start(*some):
            running.update({address: run(scheduler, address, *addresses, output=log) for address in some})
            until("they are ready", lambda: all(status(f"http://{address}/quorate/health/ready") == 200 for address in some))
            # The load balancer must notice it too.
            time.sleep(0.5)

        def stop(*some):
            for address in some:
                running[address].terminate()
            assert all(running.pop(address).wait(PATIENCE) == 0 for address in some)

        (folder / "secret").write_text(secrets.token_hex(32))
        servers = "".join(f"  server app{number} {address}\n" for number, address in enumerate(addresses))
        (folder / "haproxy.cfg").write_text("global\n  maxconn 400\n" + DEFAULTS + BALANCER.format(front=front) + servers)
        run(haproxy, "-db", "-f", "haproxy.cfg", output=subprocess.DEVNULL)
        start(*addresses[:3])
        until("jobs are accepted", lambda: all(put(front, f"first-{number}") == 202 for number in range(50)))

        pool, is_done, began = stack.enter_context(ThreadPoolExecutor(200)), threading.Event(), time.monotonic()
        stack.callback(is_done.set)
        load = pool.submit(send_requests, pool, front, is_done)
        for address in addresses[:3] * rollouts:
            stop(address)
            start(address)
        start(*addresses[3:])
        stop(*addresses[:3])
        time.sleep(2)
        is_done.set()

        statuses, warnings = load.result(), re.findall(r".* (?:WARN|ERROR) .*", (folder / "log").read_text())
        print(f"{dict(statuses)} in {time.monotonic() - began:.0f} s, and {len(warnings)} warnings", *warnings[:20], sep="\n")
        assert " INFO " in (folder / "log").read_text(), "the replicas log nothing"
        assert set(statuses) == {202} and not warnings


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Runs three replicas of the example `scheduler`, each behind HAProxy, so that the quorum crosses it by an upgrade of HTTP.

    tests/system/test_behind_haproxy.py target/debug/examples/scheduler target/debug/quorate

Each replica must run jobs, also after one has got SIGTERM, and the program's tools must reach the replicas through HAProxy.
"""

import os
import secrets
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from contextlib import ExitStack
from pathlib import Path

PATIENCE = 120
DEFAULTS = "defaults\n  mode http\n  timeout connect 5s\n  timeout client 30s\n  timeout server 30s\n"


def free_addresses(count):
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


def until(what, condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"timed out while waiting until {what}"
        time.sleep(0.1)


def status(url, job=None):
    request = urllib.request.Request(url, data=job, method="PUT" if job else "GET")
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=5) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return None


def run_jobs(folder, addresses, prefix):
    names = [f"{prefix}-{number}" for number in range(30)]
    for number, name in enumerate(names):
        url = f"http://{addresses[number % len(addresses)]}/jobs/{name}"
        until(f"{name} is accepted", lambda url=url: status(url, b"content") == 202)
    until("all jobs have run", lambda: all(f"job {name}: content" in (folder / "log").read_text() for name in names))


def main():
    scheduler, program = (Path(argument).resolve() for argument in sys.argv[1:3])
    haproxy = shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin")
    if not haproxy:
        sys.exit(77)
    addresses = free_addresses(6)
    fronts, backs = addresses[:3], addresses[3:]
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        log = stack.enter_context((folder / "log").open("a"))
        stack.push(lambda failure, *_: failure and print((folder / "log").read_text()))

        def start(*command, **variables):
            process = stack.enter_context(subprocess.Popen(command, cwd=folder, stdout=log, stderr=log, env=os.environ | variables))
            stack.callback(process.kill)
            return process

        (folder / "secret").write_text(secrets.token_hex(32) + "\n")
        sections = (f"listen app{number}\n  bind {fronts[number]}\n  server app {backs[number]}\n" for number in range(3))
        (folder / "haproxy.cfg").write_text("global\n  maxconn 200\n" + DEFAULTS + "".join(sections))
        start(haproxy, "-db", "-f", "haproxy.cfg")
        replicas = [start(scheduler, front, *fronts, LISTEN=back) for front, back in zip(fronts, backs)]
        until("all are ready", lambda: all(status(f"http://{front}/quorate/health/ready") == 200 for front in fronts))
        run_jobs(folder, fronts, "first")

        command = [program, "members", "--secret-file", "secret", f"http://{fronts[0]}/quorum"]
        members = subprocess.run(command, cwd=folder, check=True, capture_output=True, text=True).stdout
        assert all(front in members for front in fronts), members

        replicas[0].terminate()
        assert replicas[0].wait(PATIENCE) == 0
        run_jobs(folder, fronts[1:], "second")
        print(members + "the quorum runs through HAProxy")


if __name__ == "__main__":
    main()

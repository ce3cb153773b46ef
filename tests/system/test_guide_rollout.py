#!/usr/bin/env python3
"""Rolls the program of `docs/guide/service.md` out, under callers that keep their connections and never retry.

    tests/system/test_guide_rollout.py target/debug/guide_service [ROLLOUTS]

All three replicas restart in turn, five times by default. Half of the callers need three seconds for each upload. No request may fail.
The program has fixed ports, so everything runs in a network of its own. Without namespaces and iproute2, exits with 77.
"""

import os
import random
import secrets
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from harness.connection_pool import ConnectionPool
from test_behind_haproxy import PATIENCE, status, until

ADDRESSES = ["127.0.0.1:8081", "127.0.0.1:8082", "127.0.0.1:8083"]
OWN_NETWORK = "unshare --net --map-root-user"
CALLERS_OF_A_KIND = 8
MAX_REDIRECTS = 20
# The seconds for which the load balancer still gives new connections to a replica that stops.
BALANCER_LAG = 2


def upload() -> Iterator[bytes]:
    for _ in range(6):
        time.sleep(0.5)
        yield b"piece"


def call(pools: dict[str, ConnectionPool], uploads: bool, is_done: threading.Event) -> Counter[int | str]:
    """Sends one request after the other, and follows redirects. Returns the number of each final status."""
    statuses: Counter[int | str] = Counter()
    while not is_done.wait(random.uniform(0, 0.3)):
        path, target = f"/notes/{random.randrange(100)}", "balancer"
        for _ in range(MAX_REDIRECTS):
            result, location = pools[target].put(path, upload() if uploads else b"note")
            if result != 307:
                break
            target = urlsplit(location).netloc
        statuses[result] += 1
    return statuses


def are_ready() -> bool:
    return all(status(f"http://{address}/quorate/health/ready") == 200 for address in ADDRESSES)


def main() -> None:
    program, rollouts = Path(sys.argv[1]).resolve(), int(sys.argv[2]) if sys.argv[2:] else 5
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (folder / "secret").write_text(secrets.token_hex(32))

        def start(address: str) -> subprocess.Popen[bytes]:
            process = stack.enter_context(subprocess.Popen([program, address.split(":")[1]], cwd=folder, stdout=subprocess.DEVNULL))
            stack.callback(process.kill)
            return process

        running, endpoints = {address: start(address) for address in ADDRESSES}, set(ADDRESSES)
        until("all are ready", are_ready)
        pools = {address: ConnectionPool(partial(str, address)) for address in ADDRESSES}
        pools["balancer"] = ConnectionPool(lambda: random.choice(list(endpoints)))
        threads, is_done = stack.enter_context(ThreadPoolExecutor(2 * CALLERS_OF_A_KIND)), threading.Event()
        stack.callback(is_done.set)
        kinds = [[threads.submit(call, pools, uploads, is_done) for _ in range(CALLERS_OF_A_KIND)] for uploads in (False, True)]
        for address in ADDRESSES * rollouts:
            running[address].terminate()
            time.sleep(BALANCER_LAG)
            endpoints.remove(address)
            assert running[address].wait(PATIENCE) == 0
            running[address] = start(address)
            until("all are ready", are_ready)
            endpoints.add(address)
        is_done.set()

        quick, slow = (sum((caller.result() for caller in callers), Counter[int | str]()) for callers in kinds)
        print(f"requests: {dict(quick)}; uploads: {dict(slow)}; {pools['balancer'].opened} connections through the load balancer")
        assert set(quick) == set(slow) == {200}


if __name__ == "__main__":
    if "IN_OWN_NETWORK" not in os.environ:
        if subprocess.run(f"{OWN_NETWORK} ip link set lo up", shell=True, check=False).returncode != 0:
            sys.exit(77)
        os.execvpe("unshare", [*OWN_NETWORK.split(), sys.executable, *sys.argv], os.environ | {"IN_OWN_NETWORK": "1"})
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    main()

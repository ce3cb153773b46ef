"""The program of `docs/guide/service.md`, under callers that keep their connections and never retry."""

import random
import secrets
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from harness.connection_pool import ConnectionPool
from harness.namespaces import needs_namespaces
from harness.sandbox import await_success, until
from harness.web import are_ready

ADDRESSES = ["127.0.0.1:8081", "127.0.0.1:8082", "127.0.0.1:8083"]
CALLERS_OF_A_KIND = 8
MAX_REDIRECTS = 20
# The seconds for which the load balancer still gives new connections to a replica that stops.
BALANCER_LAG = 2


def upload():
    for _ in range(6):
        time.sleep(0.5)
        yield b"piece"


def call(pools, uploads, is_done):
    """Sends one request after the other, and follows redirects. Returns the number of each final status."""
    statuses = Counter()
    while not is_done.wait(random.uniform(0, 0.3)):
        path, target = f"/notes/{random.randrange(100)}", "balancer"
        for _ in range(MAX_REDIRECTS):
            result, location = pools[target].put(path, upload() if uploads else b"note")
            if result != 307:
                break
            target = urlsplit(location).netloc
        statuses[result] += 1
    return statuses


def test_five_rollouts_fail_no_request_and_no_slow_upload(sandbox):
    # The program has fixed ports.
    needs_namespaces()
    Path("secret").write_text(secrets.token_hex(32))

    def start(address):
        return sandbox.start("replicas", sandbox.program("guide_service"), address.split(":")[1])

    running, endpoints = {address: start(address) for address in ADDRESSES}, set(ADDRESSES)
    until("all are ready", lambda: are_ready(*ADDRESSES))
    pools = {address: ConnectionPool(partial(str, address)) for address in ADDRESSES}
    pools["balancer"] = ConnectionPool(lambda: random.choice(list(endpoints)))
    is_done = threading.Event()
    with ThreadPoolExecutor(2 * CALLERS_OF_A_KIND) as threads:
        kinds = [[threads.submit(call, pools, uploads, is_done) for _ in range(CALLERS_OF_A_KIND)] for uploads in (False, True)]
        try:
            for address in ADDRESSES * 5:
                running[address].terminate()
                time.sleep(BALANCER_LAG)
                endpoints.remove(address)
                await_success(running[address])
                running[address] = start(address)
                until("all are ready", lambda: are_ready(*ADDRESSES))
                endpoints.add(address)
        finally:
            is_done.set()

    quick, slow = (sum((caller.result() for caller in callers), Counter()) for callers in kinds)
    assert set(quick) == set(slow) == {200}, (quick, slow)

"""The example `scheduler` as three processes, under callers that keep their connections and never retry."""

import random
import re
import secrets
import time
from collections import Counter
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
from harness.connection_pool import ConnectionPool
from harness.sandbox import await_success, free_addresses, kill, until
from harness.web import are_ready, steady_load

REQUESTS_PER_SECOND = 50
# The seconds for which callers still choose a replica that is stopping or dead.
BALANCER_LAG = 1
ENVIRONMENT = {"DRAIN_SECONDS": "2", "NO_COLOR": "1", "RUST_LOG": "info,scheduler=debug"}


@dataclass
class Request:
    address: str
    began: float
    ended: float
    status: int | str


class Service:
    def __init__(self, sandbox, environment=ENVIRONMENT):
        Path("secret").write_text(secrets.token_hex(32))
        self.sandbox, self.addresses, self.environment = sandbox, free_addresses(3), environment
        # The callers wait longer than the forwarder does.
        self.pools = {address: ConnectionPool(partial(str, address), timeout=30) for address in self.addresses}
        self.running, self.endpoints, self.requests = {}, [], {}
        self.start(*self.addresses, may_found="true")

    def start(self, *addresses, may_found="false"):
        program, env = self.sandbox.program("examples/scheduler"), self.environment | {"MAY_FOUND": may_found}
        for address in addresses:
            self.running[address] = self.sandbox.start(address, program, address, *self.addresses, env=env, own_cpu_share=True)
        until("all are ready", lambda: are_ready(*self.addresses))
        self.endpoints = self.addresses

    def remove_endpoint(self, address):
        time.sleep(BALANCER_LAG)
        self.endpoints = [other for other in self.addresses if other != address]

    def put(self, job):
        address, began = random.choice(self.endpoints), time.monotonic()
        status, _ = self.pools[address].put(f"/jobs/{job}", b"content")
        self.requests[job] = Request(address, began, time.monotonic(), status)
        return status

    def await_requests(self, count):
        before = len(self.requests)
        until(f"{count} further requests are complete", lambda: len(self.requests) >= before + count)

    def await_storing(self, address):
        """Waits until a replica owns a shard, and executes requests for it."""
        before = self.sandbox.log(address).count("storing a job")
        until(f"{address} stores jobs", lambda: self.sandbox.log(address).count("storing a job") > before + 10)

    @contextmanager
    def under_load(self):
        """Sends jobs during the block. Checks that no request is executed twice, and that each accepted job runs."""
        with steady_load(REQUESTS_PER_SECOND, self.put) as results:
            for address in self.addresses:
                self.await_storing(address)
            yield
            self.await_requests(2 * REQUESTS_PER_SECOND)
        accepted = {job for job, result in results.items() if result.result() == 202}
        until("the accepted jobs have run", lambda: accepted <= set(re.findall(r"job (\w+): content", self.sandbox.log("*"))))
        executions = Counter(re.findall(r'storing a job name="(\w+)"', self.sandbox.log("*")))
        assert accepted <= set(executions)
        assert [job for job, count in executions.items() if count > 1] == []
        statuses = Counter(request.status for request in self.requests.values())
        longest = max(request.ended - request.began for request in self.requests.values())
        connections = sum(pool.opened for pool in self.pools.values())
        print(f"\n{len(results)} requests on {connections} connections: {dict(statuses)}; the longest took {longest:.1f} s")

    def failures(self):
        return [request for request in self.requests.values() if request.status != 202]


def test_rollout_fails_no_request(sandbox):
    service = Service(sandbox)
    with service.under_load():
        for address in service.addresses:
            service.running[address].terminate()
            service.remove_endpoint(address)
            await_success(service.running[address])
            service.start(address)
    assert service.failures() == []


def test_rollout_without_a_pause_fails_no_forwarded_request(sandbox):
    """The callers leave each replica before its signal, so it gets only the requests that the others route to it."""
    service = Service(sandbox, ENVIRONMENT | {"DRAIN_SECONDS": "0"})
    with service.under_load():
        for address in service.addresses:
            service.remove_endpoint(address)
            service.await_requests(REQUESTS_PER_SECOND)
            service.running[address].terminate()
            await_success(service.running[address])
            service.start(address)
    assert service.failures() == []


@pytest.mark.parametrize("restarts", [False, True], ids=["stays_down", "restarts"])
@pytest.mark.parametrize("victim", [0, pytest.param(1, marks=pytest.mark.long), pytest.param(2, marks=pytest.mark.long)])
def test_kill_fails_only_requests_that_were_sent_to_the_dead_process(sandbox, victim, restarts):
    service = Service(sandbox)
    dead = service.addresses[victim]
    with service.under_load():
        killed = time.monotonic()
        kill(service.running[dead])
        exited = time.monotonic()
        service.remove_endpoint(dead)
        if restarts:
            service.start(dead)
            returned = time.monotonic()
            service.await_storing(dead)
        else:
            returned = float("inf")
            service.await_requests(5 * REQUESTS_PER_SECOND)

    def was_sent_to_the_dead_process(request):
        if request.address == dead:
            return request.began < returned and request.ended > killed
        # A survivor can have forwarded a request to it only while it was alive.
        return request.status == 503 and request.began < exited and request.ended > killed

    assert [request for request in service.failures() if not was_sent_to_the_dead_process(request)] == []
    assert ("closing the session left behind by the previous process" in sandbox.log(dead)) == restarts

"""Replicas whose async runtimes are overloaded, with their links on a dedicated port and in their HTTP port."""

import tempfile
import time

import pytest
from harness.sandbox import free_addresses, stop, until

SESSION_TIMEOUT = 10


class Service:
    def __init__(self, sandbox, links):
        self.sandbox, self.links, self.addresses, self.running = sandbox, links, free_addresses(10), {}

    def scale_to(self, count):
        new = [address for address in self.addresses if address not in self.running][: count - len(self.running)]
        for address in new:
            command = [self.sandbox.program("busy_service"), self.links, tempfile.mkdtemp(dir=self.sandbox.folder), address]
            self.running[address] = self.sandbox.start("replicas", *command, *self.addresses, answers=True)
        until("all are ready", lambda: all(self.each("ready")))
        return new

    def ask(self, address, command=""):
        return {name: int(value) for name, value in (part.split("=") for part in self.running[address].ask(command).split())}

    def each(self, name, command=""):
        return [self.ask(address, command).get(name, 0) for address in self.running]


@pytest.fixture(params=["tcp", "http"])
def service(request, sandbox):
    return Service(sandbox, request.param)


def test_busy_hosts_cause_no_election_and_stop_no_shard(service, is_long):
    service.scale_to(3)
    until("each has four shards", lambda: service.each("shards") == [4, 4, 4])
    before = service.each("epoch"), service.each("ended", "busy")
    time.sleep(60 if is_long else 20)
    assert (service.each("epoch"), service.each("ended")) == before


def test_host_that_hangs_loses_its_shards(service):
    first, *_ = service.scale_to(3)
    until("each has four shards", lambda: service.each("shards") == [4, 4, 4])
    began = time.monotonic()
    service.ask(first, "hang")
    until("the others have all shards", lambda: service.each("shards")[1:] == [6, 6])
    print(f"the shards moved after {(time.monotonic() - began) / SESSION_TIMEOUT:.1f} session timeouts")


def test_quorum_survives_when_seven_of_ten_busy_replicas_stop_with_all_voters(service, is_long):
    for _ in range(10 if is_long else 2):
        for address in service.scale_to(10):
            service.ask(address, "busy")
        time.sleep(2)
        leaving = sorted(service.running, key=lambda address: service.ask(address)["votes"])[3:]
        began = time.monotonic()
        stop(*map(service.running.pop, leaving))
        print(f"the stop took {time.monotonic() - began:.1f} s")
        until("the three others vote and serve", lambda: all(service.each("votes") + service.each("ready")))

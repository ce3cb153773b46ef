#!/usr/bin/env python3
"""Overloads the runtimes of real replicas, on a port of their own and in their HTTP port.

    tests/system/test_busy_hosts.py target/debug/busy_service [--seconds 60] [--rounds 10] [--links tcp http]

Busy hosts must cause no election and stop no shard. A host that hangs must lose its shards. Busy replicas without persistent disks
must keep their quorum when seven of ten end at once, and all voters are among those.
"""

import argparse
import subprocess
import tempfile
import time
from contextlib import ExitStack

from test_behind_haproxy import PATIENCE, free_addresses, until

SESSION_TIMEOUT = 10


class Service(ExitStack):
    def __init__(self, program, links):
        super().__init__()
        self.command, self.addresses, self.running = [program, links], free_addresses(10), {}

    def scale_to(self, count):
        new = [address for address in self.addresses if address not in self.running][: count - len(self.running)]
        for address in new:
            command = [*self.command, self.enter_context(tempfile.TemporaryDirectory()), address, *self.addresses]
            process = self.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
            self.callback(process.kill)
            self.running[address] = process
        until("all are ready", lambda: all(self.each("ready")))
        return new

    def ask(self, address, command=""):
        process = self.running[address]
        print(command, file=process.stdin, flush=True)
        return {name: int(value) for name, value in (part.split("=") for part in process.stdout.readline().split())}

    def each(self, name, command=""):
        return [self.ask(address, command).get(name, 0) for address in self.running]


def overload(service, seconds):
    service.scale_to(3)
    until("each has four shards", lambda: service.each("shards") == [4, 4, 4])
    before = service.each("epoch"), service.each("ended", "busy")
    time.sleep(seconds)
    after = service.each("epoch"), service.each("ended")
    assert after == before, f"the epochs and the ended shards were {before}, and are {after}"
    return f"no election and no stopped shard in {seconds} s"


def hang(service):
    first, *_ = service.scale_to(3)
    until("each has four shards", lambda: service.each("shards") == [4, 4, 4])
    began = time.monotonic()
    service.ask(first, "hang")
    until("the others have all shards", lambda: service.each("shards")[1:] == [6, 6])
    return f"a host that hangs loses its shards after {(time.monotonic() - began) / SESSION_TIMEOUT:.1f} session timeouts"


def scale_down(service, rounds):
    longest = 0.0
    for _ in range(rounds):
        for address in service.scale_to(10):
            service.ask(address, "busy")
        time.sleep(2)
        ending = [service.running.pop(address) for address in sorted(service.running, key=lambda it: service.ask(it)["votes"])[3:]]
        began = time.monotonic()
        for process in ending:
            process.terminate()
        assert [process.wait(PATIENCE) for process in ending] == [0] * 7
        longest = max(longest, time.monotonic() - began)
        until("the three others vote and serve", lambda: all(service.each("votes") + service.each("ready")))
    return f"the quorum has survived {rounds} times 10 → 3; the longest stop took {longest:.1f} s"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("--seconds", type=int, default=60)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--links", nargs="+", default=["tcp", "http"])
    arguments = parser.parse_args()
    for links in arguments.links:
        for scenario in [lambda it: overload(it, arguments.seconds), hang, lambda it: scale_down(it, arguments.rounds)]:
            with Service(arguments.program, links) as service:
                print(f"{links}: {scenario(service)}", flush=True)


if __name__ == "__main__":
    main()

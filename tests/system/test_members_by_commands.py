#!/usr/bin/env python3
"""Changes the servers of a running ensemble with the commands `join`, `remove` and `replace`.

    tests/system/test_members_by_commands.py [--program target/release/quorate]

One server becomes three, then five, then three again. Then one that was removed replaces a killed one, and all servers move to new addresses.
Meanwhile a client writes at each server. After each step it prints the longest time without a write at a server that the step did not stop, and for a
client that continues at another server when its own is lost. At the end every
acknowledged write must exist, and every ephemeral of a session that lasted through all steps. Needs only Python.
"""

import argparse
import itertools
import os
import subprocess
import threading
import time

from ensemble import free_ports
from harness.load import OPEN
from test_members_by_files import Servers, Writes, check_writes
from harness.wire import Closed, Session

EPHEMERAL = 1


class Ephemerals(threading.Thread):
    """Creates ephemerals in one session. If its server is lost, it resumes the session at the next one."""

    def __init__(self, ports):
        super().__init__(daemon=True)
        self.addresses = itertools.cycle(f"127.0.0.1:{port}" for port in ports)
        self.session, self.done, self.stops = Session(next(self.addresses)), [], False
        self.resume = (self.session.id, self.session.password)
        self.last, self.longest = time.monotonic(), 0.0
        self.start()

    def run(self):
        for number in itertools.takewhile(lambda _: not self.stops, itertools.count()):
            try:
                self.session = self.session or Session(next(self.addresses), resume=self.resume)
                if self.session.call("create", f"/e-{number}", b"", OPEN, EPHEMERAL).error == 0:
                    self.done.append(f"e-{number}")
                    self.last, self.longest = time.monotonic(), self.pause()
            except (OSError, Closed):
                self.session = None
            time.sleep(0.005)

    def pause(self):
        """Returns the longest time without a write since `longest` was reset."""
        return max(self.longest, time.monotonic() - self.last)

    def check(self):
        """Stops. The session must still exist, and so must every acknowledged ephemeral."""
        self.stops = True
        self.join()
        if not self.session or self.session.id != self.resume[0]:
            raise SystemExit("the session with the ephemerals is lost")
        lost = set(self.done) - set(self.session.call("children", "/").body[0])
        print(f"{len(self.done)} ephemerals acknowledged, {len(lost)} lost")
        if lost:
            raise SystemExit(f"ephemerals are lost, for example {min(lost)}")


class Ensemble(Servers):
    def __init__(self, program):
        super().__init__(program)
        self.writers, self.ephemerals = {}, None

    def line(self, server):
        return self.by_id[server].line()

    def run(self, *servers, members):
        """Starts servers. Each has these members in its configuration."""
        for server in servers:
            self.start(server, members, "", "standaloneEnabled=false\n")
            if server not in self.writers:
                self.writers[server] = Writes(server, self.clients[server])

    def command(self, at, name, *arguments):
        """Runs a command on a member. A new server that is not ready yet is refused, so it tries again."""
        config = os.path.join(self.dir, at, "zoo.cfg")
        for _ in range(20):
            done = subprocess.run([self.program, name, config, *arguments], capture_output=True, text=True, timeout=120)
            if done.returncode == 0:
                return done.stdout
        raise SystemExit(f"{name} {' '.join(arguments)} failed: {done.stderr}; the logs are in {self.dir}")

    def step(self, what, change, at):
        """Makes a change, and prints the longest time without a write at the servers `at`, and of the client that changes servers."""
        for writer in [self.ephemerals, *map(self.writers.get, at)]:
            writer.longest = 0.0
        began = time.monotonic()
        change()
        took = time.monotonic() - began
        time.sleep(1)
        longest = max(self.writers[server].pause() for server in at)
        print(
            f"{what}: took {took:.1f} s, longest time without a write {longest * 1000:.0f} ms; "
            f"{self.ephemerals.pause() * 1000:.0f} ms for the client that changes servers",
            flush=True,
        )


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default="target/release/quorate")
    ensemble = Ensemble(parser.parse_args().program)

    ensemble.run("1", members="1")
    ensemble.wait("1", 30)
    ensemble.ephemerals = Ephemerals(ensemble.clients.values())
    ensemble.run("2", "3", members="123")
    ensemble.step("one server becomes three", lambda: ensemble.command("1", "join", ensemble.line("2"), ensemble.line("3")), "1")
    ensemble.run("4", "5", members="12345")
    ensemble.step("three become five", lambda: ensemble.command("1", "join", ensemble.line("4"), ensemble.line("5")), "123")
    ensemble.step("five become three", lambda: ensemble.command("2", "remove", "1", "5"), "234")

    ensemble.processes["3"].kill()
    ensemble.processes.pop("3").wait()
    ensemble.wait("24", 30)
    ensemble.run("5", members="2345")
    ensemble.step("a killed server is replaced", lambda: ensemble.command("2", "replace", "3", ensemble.line("5")), "24")

    for server in "245":
        ensemble.by_id[server].quorum, ensemble.by_id[server].election = free_ports(2)
        others = "245".replace(server, "")

        def move(server=server, others=others):
            ensemble.command(others[0], "join", ensemble.line(server))
            ensemble.run(server, members="245")
            ensemble.wait([server], 30)

        ensemble.step(f"server {server} moves to another address", move, others)
    print(ensemble.command("2", "members").strip())
    ensemble.ephemerals.check()
    check_writes(ensemble, list(ensemble.writers.values()), "2")


if __name__ == "__main__":
    main()

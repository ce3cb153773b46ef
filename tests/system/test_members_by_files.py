#!/usr/bin/env python3
"""Changes the servers of a running ensemble as operators do: edits `zoo.cfg` and restarts one server after the other.

    tests/system/test_members_by_files.py [--program target/release/quorate] [--order 123]

Three servers become five, five become three with two observers, and then the observers vote and two others observe. Meanwhile a
client writes at each server. At the end every acknowledged write must exist. `--order` is the order in which the first three servers
are restarted. Needs only Python.
"""

import argparse
import shutil
import signal
import struct
import threading
import time

from ensemble import Ensemble
from harness.load import OPEN
from harness.wire import Closed, Session

STEPS = [("123", ""), ("12345", ""), ("123", "45"), ("345", "12")]


class Servers:
    """Five servers, named by their ids. Each gets its list of members when it starts."""

    def __init__(self, program):
        ensemble = Ensemble(program, 5)
        self.program, self.dir, self.processes = program, ensemble.dir, {}
        self.by_id = dict(zip("12345", ensemble.servers))
        self.clients = dict(zip("12345", ensemble.clients))

    def start(self, server, voters, observers, more="admin.enableServer=false\n"):
        """Edits the configuration of a server and starts it. Stops it first if it runs."""
        self.by_id[server].stop()
        kind = "peerType=observer\n" if server in observers else ""
        lines = [self.by_id[each].line(each in observers) for each in sorted(voters + observers)]
        self.by_id[server].configure(f"tickTime=500\ninitLimit=10\nsyncLimit=5\n{more}{kind}", lines)
        self.processes[server] = self.by_id[server].start(self.program)

    def mode(self, server):
        return self.by_id[server].mode()

    def wait(self, servers, seconds, expected=lambda modes: all(modes.values())):
        end = time.monotonic() + seconds
        while not expected(modes := {server: self.mode(server) for server in servers}):
            if time.monotonic() > end:
                return modes
            time.sleep(0.05)
        return None


class Writes(threading.Thread):
    """Creates one node after the other at one server, until `stops` is set."""

    def __init__(self, server, port):
        super().__init__(daemon=True)
        self.server, self.port, self.done, self.stops = server, port, [], False
        self.longest, self.last = 0.0, time.monotonic()
        self.start()

    def run(self):
        session, number = None, 0
        while not self.stops:
            number += 1
            try:
                session = session or Session(f"127.0.0.1:{self.port}", timeout=5_000)
                if session.call("create", f"/w-{self.server}-{number}", b"", OPEN, 0).error == 0:
                    self.done.append(f"w-{self.server}-{number}")
                    self.longest, self.last = self.pause(), time.monotonic()
            except (OSError, Closed, struct.error):
                session = None
                time.sleep(0.02)

    def pause(self):
        """The longest time without a write, up to now."""
        return max(self.longest, time.monotonic() - self.last)


def check_writes(servers, writers, reader):
    """Stops everything. Every acknowledged write must exist on the server `reader`."""
    for writer in writers:
        writer.stops = True
        writer.join()
    session = Session(f"127.0.0.1:{servers.clients[reader]}")
    session.call("sync", "/")
    there = set(session.call("children", "/").body[0])
    written = [name for writer in writers for name in writer.done]
    lost = [name for name in written if name not in there]
    print(f"{len(written)} writes acknowledged, {len(lost)} lost")
    for process in servers.processes.values():
        process.send_signal(signal.SIGTERM)
        process.wait(30)
    if lost:
        raise SystemExit(f"acknowledged writes are lost, for example {lost[:5]}; the directories are in {servers.dir}")
    shutil.rmtree(servers.dir)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default="target/release/quorate")
    parser.add_argument("--order", default="123")
    arguments = parser.parse_args()
    servers, writers = Servers(arguments.program), {}
    for voters, observers in STEPS:
        members = voters + observers
        new = [server for server in members if server not in servers.processes]
        for server in new + [server for server in arguments.order + "45" if server not in new]:
            if server in servers.processes or server in members:
                servers.start(server, voters, observers)
                servers.wait([server], 5)
                if server not in writers:
                    writers[server] = Writes(server, servers.clients[server])

        def is_done(modes, voters=voters, observers=observers):
            kinds = [modes[server] for server in voters]
            return (
                kinds.count("leader") == 1
                and kinds.count("follower") == len(voters) - 1
                and all(modes[server] == "observer" for server in observers)
            )

        modes = servers.wait(members, 60, is_done)
        if modes:
            raise SystemExit(f"not ready with voters {voters} and observers {observers or 'none'}: {modes}; the logs are in {servers.dir}")
        time.sleep(1)
        count = sum(len(writer.done) for writer in writers.values())
        print(f"voters {voters}, observers {observers or 'none'}: {count} writes so far", flush=True)
    waits = ", ".join(f"{writer.longest:.1f} s" for writer in writers.values())
    print(f"the longest wait at each server: {waits}")
    check_writes(servers, list(writers.values()), "3")


if __name__ == "__main__":
    main()

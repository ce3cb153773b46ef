#!/usr/bin/env python3
"""Upgrades three servers to another release one after the other, and then goes back in the same way, while clients write.

    tests/system/test_upgrade_binary.py --old OTHER/quorate --new target/debug/quorate --with-lock OTHER/with_lock target/debug/examples/with_lock

`scripts/upgrade.sh` builds the old program from git. For comparison, all servers are first restarted without an upgrade.

* After each restart, every server must resume a live session and refuse a closed session.
* After each restart, the remote clients of both releases (`quorate dump`) must read from the restarted server.
* `with_lock`, a remote worker of each release, must keep its lock through all restarts.
* A restart may cause one election at most, and the longest pause must be below `--limit`.
* At the end, every server must have all acknowledged writes and the ephemeral node of each writer.

Needs only Python.
"""

import argparse
import atexit
import shutil
import signal
import struct
import subprocess
import threading
import time

from harness.load import OPEN
from test_members_by_files import Servers
from harness.wire import Closed, Session

EPHEMERAL = 1
CLOSE_SESSION = -11
# Sessions are so long that the holder keeps its lock on a busy machine. With snapshots, each release also reads those of the other.
SETTINGS = "admin.enableServer=false\nsnapCount=1000\nminSessionTimeout=120000\nmaxSessionTimeout=120000\n"


def resume(session, port, last_zxid=0):
    """Returns a new connection for the session. Its id is 0 if the session has ended."""
    return Session(f"127.0.0.1:{port}", resume=(session.id, session.password), last_zxid=last_zxid)


class Writer(threading.Thread):
    """Creates one node after the other. If its server stops, it resumes its session at the next server."""

    def __init__(self, name, ports):
        super().__init__(daemon=True)
        self.name, self.ports, self.stops, self.epochs = name, ports, False, set()
        self.session = Session(f"127.0.0.1:{ports[0]}")
        self.zxid = self.session.call("create", f"/{name}", b"", OPEN, EPHEMERAL).zxid
        self.done, self.longest, self.last = [name], 0.0, time.monotonic()
        self.start()

    def run(self):
        connection, number = self.session, 0
        while not self.stops:
            number += 1
            try:
                connection = connection or resume(self.session, self.ports[0], self.zxid)
                reply = connection.call("create", f"/{self.name}-{number}", b"", OPEN, 0)
                if reply.error == 0:
                    self.zxid = reply.zxid
                    self.epochs.add(reply.zxid >> 32)
                    self.longest, self.last = max(self.longest, time.monotonic() - self.last), time.monotonic()
                    self.done.append(f"{self.name}-{number}")
                    # Leaves processor time for the server that restarts.
                    time.sleep(0.005)
            except (OSError, Closed, struct.error):
                connection = None
                self.ports.append(self.ports.pop(0))
                time.sleep(0.01)

    def await_writes(self, count, limit):
        """Waits for `count` more writes. Fails after a pause of more than `limit` seconds."""
        goal = len(self.done) + count
        while len(self.done) < goal:
            time.sleep(0.01)
            pause = max(self.longest, time.monotonic() - self.last)
            assert pause <= limit, f"a client waited for {pause:.3f} s"


def check_sessions(ports):
    """Moves a session from server to server. Then closes it, and checks that no server resumes it."""
    session = Session(f"127.0.0.1:{ports[-1]}")
    for port in ports:
        moved = resume(session, port)
        assert moved.id == session.id, f"the server at port {port} refused a live session"
    moved.raw(CLOSE_SESSION)
    for port in ports:
        assert resume(session, port).id == 0, f"the server at port {port} resumed a closed session"


def check_dump(program, port):
    """Reads the ephemeral node of a writer with the remote client of `program`."""
    dump = subprocess.run([program, "dump", "--server", f"127.0.0.1:{port}", "/w0"], capture_output=True, text=True, timeout=120)
    assert '"/w0"' in dump.stdout, f"{program} could not read from the server at port {port}: {dump.stderr}"


def hold_lock(with_lock, path, ports):
    """Returns a process that holds a lock until its input is closed."""
    hosts = ",".join(f"127.0.0.1:{port}" for port in ports)
    holder = subprocess.Popen([with_lock, hosts, path, "sh", "-c", "echo held; cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    atexit.register(holder.kill)
    assert holder.stdout.readline() == b"held\n", "the lock was not acquired"
    return holder


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--old", required=True)
    parser.add_argument("--new", default="target/release/quorate")
    parser.add_argument("--with-lock", nargs="*", default=[], help="the example `with_lock` of each release")
    parser.add_argument("--limit", type=float, default=30.0, help="the longest pause of any client, in seconds")
    arguments = parser.parse_args()
    servers = Servers(arguments.old)
    print(f"After a failure, the logs and data stay in {servers.dir}", flush=True)
    atexit.register(lambda: [process.kill() for process in servers.processes.values()])

    def await_serving():
        modes = servers.wait("123", 60, lambda modes: sorted(map(str, modes.values())) == ["follower", "follower", "leader"])
        assert not modes, f"not all servers serve: {modes}"

    def count_epochs():
        for writer in writers:
            writer.await_writes(100, arguments.limit)
        return len(set().union(*(writer.epochs for writer in writers)))

    for server in "123":
        servers.start(server, "123", "", SETTINGS)
    await_serving()
    ports = [servers.clients[server] for server in "123"]
    writers = [Writer(f"w{number}", ports[number:] + ports[:number]) for number in range(3)]
    holders = [hold_lock(program, f"/lock-{number}", ports) for number, program in enumerate(arguments.with_lock)]
    up_and_down = [("upgrade", arguments.new), ("downgrade", arguments.old)]
    steps = [("restart", arguments.old, "last")] + [(*step, leader) for leader in ["last", "first"] for step in up_and_down]
    for step, program, leader in steps + [("upgrade", arguments.new, "last")]:
        servers.program = program
        epochs = [count_epochs()]
        for writer in writers:
            writer.longest = 0.0
        for server in sorted("123", key=lambda server: servers.mode(server) == "leader", reverse=leader == "first"):
            servers.start(server, "123", "", SETTINGS)
            await_serving()
            epochs.append(count_epochs())
            check_sessions(ports)
            for client in (arguments.old, arguments.new):
                check_dump(client, servers.clients[server])
        elections = [after - before for before, after in zip(epochs, epochs[1:])]
        longest = max(writer.longest for writer in writers)
        print(f"{step}, leader {leader}: longest pause {longest * 1000:.0f} ms, elections per restart {elections}", flush=True)
        assert max(elections) <= 1, "a restart caused more than one election"
    for holder in holders:
        assert holder.poll() is None, "the holder has lost its lock"
        holder.stdin.close()
        assert holder.wait(120) == 0, "the holder could not release its lock"
    for writer in writers:
        writer.stops = True
        writer.join()
    for port in ports:
        reader = Session(f"127.0.0.1:{port}")
        reader.call("sync", "/")
        there = set(reader.call("children", "/").body[0])
        lost = [name for writer in writers for name in writer.done if name not in there]
        if lost:
            raise SystemExit(f"acknowledged writes are lost, for example {lost[:5]}; the directories are in {servers.dir}")
    for process in servers.processes.values():
        process.send_signal(signal.SIGTERM)
        process.wait(30)
    shutil.rmtree(servers.dir)


if __name__ == "__main__":
    main()

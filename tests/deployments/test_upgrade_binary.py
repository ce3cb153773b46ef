"""Upgrades three servers from the last release one after the other, and then goes back in the same way, while clients write.

For comparison, all servers are first restarted without an upgrade.

* After each restart, every server must resume a live session and refuse a closed session.
* After each restart, the remote clients of both releases (`quorate dump`) must read from the restarted server.
* `with_lock`, a remote worker of each release, must keep its lock through all restarts.
* A restart may cause one election at most, and the longest pause must be below `LONGEST_PAUSE`.
* At the end, every server must have all acknowledged writes and the ephemeral node of each writer.
"""

import struct
import threading
import time
from itertools import pairwise

from harness.membership import assert_has_nodes
from harness.sandbox import await_success, run
from harness.servers import Servers
from harness.wire import OPEN, Closed, Session

# In seconds.
LONGEST_PAUSE = 30
EPHEMERAL = 1
CLOSE_SESSION = -11
# Sessions are so long that the holder keeps its lock on a busy machine. With snapshots, each release also reads those of the other.
SETTINGS = "tickTime=500\ninitLimit=10\nsyncLimit=5\nadmin.enableServer=false\nsnapCount=1000\n"
SETTINGS += "minSessionTimeout=120000\nmaxSessionTimeout=120000\n"


def resume(session, port, last_zxid=0):
    """Returns a new connection for the session. Its id is 0 if the session has ended."""
    return Session(f"127.0.0.1:{port}", resume=(session.id, session.password), last_zxid=last_zxid)


class Writer(threading.Thread):
    """Creates one node after the other. If its server stops, it resumes its session at the next server."""

    def __init__(self, sandbox, name, ports):
        super().__init__(daemon=True)
        self.name, self.ports, self.stops, self.epochs = name, ports, False, set()
        self.session = Session(f"127.0.0.1:{ports[0]}")
        self.zxid = self.session.call("create", f"/{name}", b"", OPEN, EPHEMERAL).zxid
        self.done, self.longest, self.last = [name], 0.0, time.monotonic()
        sandbox.defer(self.stop)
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

    def stop(self):
        self.stops = True
        self.join()

    def await_writes(self, count):
        """Waits for `count` more writes. Fails after a pause of more than `LONGEST_PAUSE`."""
        goal = len(self.done) + count
        while len(self.done) < goal:
            time.sleep(0.01)
            pause = max(self.longest, time.monotonic() - self.last)
            assert pause <= LONGEST_PAUSE, f"a client waited for {pause:.3f} s"


def check_sessions(ports):
    """Moves a session from server to server. Then closes it, and checks that no server resumes it."""
    session = Session(f"127.0.0.1:{ports[-1]}")
    for port in ports:
        moved = resume(session, port)
        assert moved.id == session.id, f"the server at port {port} refused a live session"
    moved.raw(CLOSE_SESSION)
    for port in ports:
        assert resume(session, port).id == 0, f"the server at port {port} resumed a closed session"


def hold_lock(servers, with_lock, path):
    """Returns a process that holds a lock until its input is closed."""
    holder = servers.sandbox.start("with_lock", with_lock, servers.hosts(), path, "sh", "-c", "echo held; cat", answers=True)
    assert holder.answer() == "held", "the lock was not acquired"
    return holder


def count_epochs(writers):
    for writer in writers:
        writer.await_writes(100)
    return len(set().union(*(writer.epochs for writer in writers)))


def test_rolling_upgrades_and_downgrades_keep_writes_sessions_and_locks(sandbox, old_programs):
    old, new = old_programs / "quorate", sandbox.program("quorate")
    servers = Servers(sandbox, settings=SETTINGS)
    servers.start_until_serving(old)
    ports = servers.client_ports
    writers = [Writer(sandbox, f"w{n}", ports[n:] + ports[:n]) for n in range(3)]
    workers = [old_programs / "with_lock", sandbox.program("examples/with_lock")]
    holders = [hold_lock(servers, program, f"/lock-{number}") for number, program in enumerate(workers)]

    up_and_down = [(*step, leader) for leader in ["last", "first"] for step in [("upgrade", new), ("downgrade", old)]]
    for step, program, leader in [("restart", old, "last"), *up_and_down, ("upgrade", new, "last")]:
        epochs = [count_epochs(writers)]
        for writer in writers:
            writer.longest = 0.0
        for n in sorted(range(3), key=lambda n: servers.servers[n].mode() == "leader", reverse=leader == "first"):
            servers.restart(n, program)
            epochs.append(count_epochs(writers))
            check_sessions(ports)
            for client in (old, new):
                assert '"/w0"' in run(client, "dump", "--server", servers.address(n), "/w0"), f"{client} cannot read an ephemeral node"
        elections = [after - before for before, after in pairwise(epochs)]
        longest = max(writer.longest for writer in writers)
        print(f"{step}, leader {leader}: longest pause {longest * 1000:.0f} ms, elections per restart {elections}")
        assert max(elections) <= 1, "a restart caused more than one election"

    for holder in holders:
        assert holder.poll() is None, "the holder has lost its lock"
        holder.stdin.close()
        await_success(holder)
    for writer in writers:
        writer.stop()
    for server in servers.servers:
        assert_has_nodes(server, [name for writer in writers for name in writer.done])

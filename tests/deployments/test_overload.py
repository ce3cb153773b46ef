"""Overloads one of three servers, and measures how long the writes of other clients wait meanwhile.

    .ci/pytest tests/deployments/test_overload.py --programs target/release --long -s -k flood

A test fails only if the load cannot be set up, or if a server executes no writes, exits, is not serving afterwards, or stays ready
with a hung disk. The times depend on the machine. Without `--long`, a short run with a small load only shows that this tool works.
"""

import asyncio
import ctypes
import errno
import socket
import ssl
import statistics
import struct
import time
from itertools import chain
from pathlib import Path

import pytest
from harness.bystanders import Bystanders
from harness.load import Load
from harness.sandbox import seconds_until
from harness.wire import OPEN, Session, Writer

LARGE = 100_000
UNLIMITED = "maxClientCnxns=0\n"


def client_hello():
    """Returns the first message of a TLS client."""
    out = ssl.MemoryBIO()
    connection = ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), out, server_hostname="localhost")
    try:
        connection.do_handshake()
    except ssl.SSLWantReadError:
        pass
    return out.read()


async def connect_all(port, count, first=b""):
    """Opens connections from several addresses, because a server accepts only 60 from each by default."""
    loop = asyncio.get_running_loop()

    async def one(number):
        connection = socket.socket()
        connection.setblocking(False)
        connection.bind((f"127.0.{1 + number // 55 // 250}.{1 + number // 55 % 250}", 0))
        try:
            await loop.sock_connect(connection, ("127.0.0.1", port))
            if first:
                await loop.sock_sendall(connection, first)
        except OSError:
            pass
        return connection

    return await asyncio.gather(*(one(number) for number in range(count)))


def test_tls_handshakes(overloaded, size):
    """Many clients begin a handshake at the same time."""
    ensemble = overloaded()
    victim, connections = ensemble.victim, size("connections", 2, long=12_000)
    hello = client_hello()
    # The load reads no responses, so it would not notice if the server rejected this message. 22 is the type of a handshake record.
    with socket.create_connection(("127.0.0.1", ensemble.secure[victim]), 60) as connection:
        connection.sendall(hello)
        assert connection.recv(1) == bytes([22]), "the server did not continue the handshake"
    watching = Bystanders(ensemble)
    ensemble.pause(1)
    for _ in range(size("rounds", 1, long=5)):
        for connection in asyncio.run(connect_all(ensemble.secure[victim], connections, hello)):
            connection.close()
    ensemble.pause(2)
    watching.report("TLS handshakes")


def test_silent_connections(overloaded, size):
    """Connections that send nothing use up the file descriptors."""
    ensemble = overloaded("snapCount=500\n", files=1_024)
    connections, ports = size("connections", 2, long=5_000), ensemble.client_ports
    held = [asyncio.run(connect_all(port, connections)) for port in ports]
    watching, before = Bystanders(ensemble), ensemble.newest_snapshots()
    time.sleep(size("seconds", 0.05, long=20))
    watching.report("silent connections")
    saved = sum(new > old for old, new in zip(before, ensemble.newest_snapshots()))
    print(f"{saved} servers took snapshots; their log files have {ensemble.log_sizes()} KiB")
    # A restarted follower has to get past new silent connections at both ports of the leader.
    for connection in chain(*held):
        connection.close()
    leader, follower = (ensemble.servers[ensemble.with_mode(mode)[0]] for mode in ("leader", "follower"))
    follower.stop()
    held = [asyncio.run(connect_all(port, connections)) for port in (leader.client, leader.quorum)]
    follower.start()
    print(f"a restarted follower serves after {seconds_until(lambda: follower.mode() == 'follower'):.1f} s")
    for connection in chain(*held):
        connection.close()


def make_children(port, count):
    session = Session(f"127.0.0.1:{port}", timeout=30_000)
    session.call("create", "/wide", b"", OPEN, 0)
    for begin in range(0, count, 1_000):
        made = [("create", f"/wide/{number:0100}", b"", OPEN, 0) for number in range(begin, begin + 1_000)]
        assert session.call("multi", made).error == 0
    session.drop()


def test_unread_lists(overloaded, size):
    """Clients request long lists, and read nothing."""
    ensemble = overloaded(UNLIMITED)
    victim, connections, seconds = ensemble.victim, size("connections", 2, long=60), size("seconds", 0.05, long=15)
    port = ensemble.client_ports[victim]
    make_children(port, 100_000 // ensemble.divisor)
    ensemble.pause(2)
    for _ in range(size("rounds", 1, long=2)):
        before = ensemble.resident(victim)
        watching = Bystanders(ensemble)
        sessions = [Session(f"127.0.0.1:{port}", timeout=40_000) for _ in range(connections)]
        request = struct.pack(">ii", 1, 8) + Writer().string("/wide").bool(False).bytes()
        most, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            for session in sessions:
                session.socket.setblocking(False)
                try:
                    session.socket.send((struct.pack(">i", len(request)) + request) * 10)
                except OSError:
                    pass
            most = max(most, ensemble.resident(victim))
            time.sleep(0.1)
        for session in sessions:
            session.drop()
        ensemble.pause(20)
        print(f"memory in MiB: {before} before, up to {most}, {ensemble.resident(victim)} 20 s later")
        watching.report("long lists")


def test_flood_of_large_writes(overloaded, size):
    """Clients send more large writes than the servers can execute."""
    ensemble = overloaded(UNLIMITED)
    # Each of the 12 clients that the flood is compared with needs its own node.
    connections, seconds = size("connections", 12, long=600), size("seconds", 0.05, long=60)

    def few(when):
        """Measures the rate of 12 clients."""
        load = Load(ensemble.client_ports, 12, connections, LARGE, 8)
        ensemble.pause(5)
        rate = load.rate(seconds / 2)
        load.stop()
        print(f"12 clients, {when}: {rate:.0f} writes of 100 kB a second; {ensemble.trouble()}")
        return rate

    def many():
        """Measures the rate of the flood."""
        load = Load(ensemble.client_ports, connections, connections, LARGE, 40)
        watching = Bystanders(ensemble)
        began, most = time.monotonic(), [0] * 3
        while time.monotonic() < began + seconds:
            time.sleep(0.5)
            most = [max(most[n], ensemble.resident(n)) for n in range(3)]
        seconds_until(lambda: load.done)
        rate = load.done / (time.monotonic() - began)
        print(
            f"{connections} clients: {rate:.0f} a second, {load.refused} refused, {load.lost} clients lost, "
            f"the longest wait for an answer was {load.silence:.1f} s; up to {most} MiB resident; {ensemble.trouble()}",
        )
        load.stop()
        watching.report("flood")
        return rate

    # New servers have no old log to delete yet. No load can keep that rate on a disk for which deleting is work.
    new = few("new servers")
    # The rate of a disk can drift by a fifth within minutes, so the two loads take turns.
    calm, flooded = [few("before the flood")], []
    for _ in range(size("rounds", 1, long=3)):
        flooded.append(many())
        calm.append(few("after the flood"))
    done = statistics.mean(flooded)
    print(
        f"that is {done / statistics.mean(calm):.0%} of the mean rate of 12 clients, {done / max(calm):.0%} of their highest, "
        f"and {done / new:.0%} of that with new servers",
    )


def test_restart_under_load(overloaded, size):
    """A follower restarts under 70 % of the maximum load."""
    ensemble = overloaded(UNLIMITED)
    loads = [("100 B", 30 if ensemble.is_long else 3, 100, 256), ("100 kB", size("connections", 2, long=600), LARGE, 40)]
    victim = ensemble.servers[ensemble.with_mode("follower")[0]]
    others = [port for port in ensemble.client_ports if port != victim.client]
    for what, clients, length, window in loads:
        load = Load(others, clients, clients, length, window)
        # By then the log has its full length.
        ensemble.pause(20)
        before = load.rate(10 / ensemble.divisor)
        load.limit(0.7 * before)
        victim.stop()
        victim.start()
        began, done = time.monotonic(), load.done
        seconds_until(lambda: victim.mode() == "follower", 300)
        serves = time.monotonic() - began
        Session(victim.address).call("create", f"/back-{length}", b"", OPEN, 0)
        writes = time.monotonic() - began
        meanwhile = (load.done - done) / writes
        print(
            f"writes of {what}, {before:.0f} a second at most, {meanwhile:.0f} during the restart: the server serves after "
            f"{serves:.1f} s, and executes a write after {writes:.1f} s; "
            f"{load.refused} refused, {load.lost} clients lost; {ensemble.trouble()}",
        )
        load.stop()


def test_hung_disk(overloaded):
    """The thread that writes the log stops, as with a hung disk."""
    ensemble = overloaded()
    victim = ensemble.victim
    seize, interrupt, detach = 0x4206, 0x4207, 17
    names = Path(f"/proc/{ensemble.processes[victim].pid}/task").glob("*/comm")
    thread = next(int(name.parent.name) for name in names if name.read_text() == "quorate-log\n")

    def ptrace(request):
        if ctypes.CDLL(None, use_errno=True).ptrace(request, thread, None, None) != 0:
            if request == seize and ctypes.get_errno() == errno.EPERM:
                pytest.skip("needs the permission to use ptrace")
            raise OSError(ctypes.get_errno(), "ptrace failed")

    watching = Bystanders(ensemble)
    ensemble.pause(1)
    watching.until_all_have_written()
    ptrace(seize)
    ptrace(interrupt)
    try:
        print(f"the server is not ready after {seconds_until(lambda: not ensemble.is_ready(victim)):.1f} s; syncLimit is 10 s")
        ensemble.pause(3)
        watching.report("hung disk")
    finally:
        # Waiting for a killed server would block while one of its threads is traced.
        ptrace(detach)

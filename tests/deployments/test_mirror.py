"""`quorate mirror` follows three running ZooKeeper servers, and a server of quorate then continues with its data."""

import fcntl
import os
import re
import signal
import threading
import time
from contextlib import suppress

import pytest
from harness.java import needs_zookeeper
from harness.kazoo_clients import Client
from harness.migration import SETTINGS, assert_same_nodes, dump, fill, resume_all, start_source
from harness.sandbox import PATIENCE, until
from harness.servers import Server, Servers
from kazoo.exceptions import KazooException

WRITERS = 8
SNAPSHOTS = 100_000


@pytest.fixture
def zookeeper(sandbox):
    needs_zookeeper()
    servers = Servers(sandbox, settings=SETTINGS, name="zookeeper")
    for server in servers.servers:
        start_source(server, SNAPSHOTS)
    servers.until_serving()
    return servers


@pytest.fixture
def sessions(zookeeper, size):
    return fill(zookeeper.address(0), size("nodes", 20_000), size("seed", 1))


def shut_down(server):
    """Stops a ZooKeeper, whose exit code after SIGTERM is not 0."""
    server.process.terminate()
    server.process.wait(PATIENCE)


class Mirror:
    """A running `quorate mirror`, and the server that continues with its data."""

    def __init__(self, zookeeper, name, port=None, errors=None):
        sandbox, self.zookeeper, self.leaders_seen = zookeeper.sandbox, zookeeper, 0
        self.server = Server(sandbox, name=name)
        self.server.client = port or self.server.client
        self.server.configure(SETTINGS)
        command = [sandbox.program("quorate"), "mirror", zookeeper.hosts(), self.server.config]
        self.process = sandbox.start(name, *command, answers=True, errors=errors)

    def next_leader(self):
        """Waits until the mirror has the data of a further leader. Returns that server."""

        def ports():
            assert self.process.poll() is None, "the mirror has exited"
            return re.findall(r"^Following the leader at 127.0.0.1:(\d+),", self.server.log(), re.MULTILINE)[self.leaders_seen :]

        port = int(until("the mirror follows a leader", ports)[0])
        self.leaders_seen += 1
        return next(server for server in self.zookeeper.servers if server.quorum == port)

    def finish(self):
        """Waits until the mirror has written its data, and starts the server. Returns the mirror's output."""
        output, _ = self.process.communicate(timeout=PATIENCE)
        assert self.process.returncode == 0, "the mirror has failed"
        self.server.start()
        self.server.until_serving()
        return output


def test_interrupted_mirror_has_the_data_of_the_running_zookeeper(zookeeper, sessions):
    mirror = Mirror(zookeeper, "rehearsal")
    mirror.next_leader()
    before = dump(zookeeper.address(0))
    mirror.process.send_signal(signal.SIGINT)
    assert "ZooKeeper still runs" in mirror.finish()
    assert_same_nodes(before, dump(mirror.server.address))


class Writers:
    """Clients that create nodes until they are stopped, and remember which ones were acknowledged."""

    def __init__(self, servers):
        self.client = Client(servers.sandbox, servers.hosts(), timeout=60)
        self.client.create("/written")
        self.acknowledged, self.stopping = [], threading.Event()
        servers.sandbox.defer(self.stopping.set)
        self.threads = [threading.Thread(target=self.write, args=(number,), daemon=True) for number in range(WRITERS)]
        for thread in self.threads:
            thread.start()

    def write(self, writer):
        number = 0
        while not self.stopping.is_set():
            number += 1
            # If the connection is lost, the node may exist or not.
            with suppress(KazooException):
                self.client.create(f"/written/{writer}-{number}", b"data")
                self.acknowledged.append(f"{writer}-{number}")

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()


def full_pipe():
    """Returns the two ends of a pipe whose next write blocks."""
    reader, writer = os.pipe()
    os.write(writer, b" " * fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ))
    return os.fdopen(reader), writer


def test_switch_after_an_election_keeps_writes_sessions_and_a_lock_and_outdated_mirrors_write_nothing(sandbox, zookeeper, sessions):
    # This mirror blocks right after its first copy, because nobody reads its messages.
    unread, pipe = full_pipe()
    blocked = Mirror(zookeeper, "blocked", errors=pipe)
    os.close(pipe)
    mirror = Mirror(zookeeper, "quorate", port=zookeeper.client_ports[0])
    leader = mirror.next_leader()
    suspended = Mirror(zookeeper, "suspended")
    suspended.next_leader()
    suspended.process.send_signal(signal.SIGSTOP)
    # Longer than a mirror may be out of contact with ZooKeeper.
    time.sleep(6)
    writers = Writers(zookeeper)
    kazoo = Client(sandbox, zookeeper.hosts(), timeout=60)
    lock = kazoo.Lock("/lock")
    lock.acquire()
    holder, session_id = lock.node, kazoo.client_id[0]
    ephemerals = {session.id: session.call("ephemerals", "/") for session in sessions}

    leader.kill()
    killed, leader = leader, mirror.next_leader()
    start_source(killed, SNAPSHOTS)
    killed.until_serving()
    for server in sorted(zookeeper.servers, key=lambda server: server is leader):
        shut_down(server)
    mirror.finish()

    suspended.process.send_signal(signal.SIGCONT)
    assert suspended.process.wait(PATIENCE) == 1 and "no complete copy" in suspended.server.log(), "an outdated copy was written"
    with unread:
        assert "no complete copy" in unread.read().strip() and blocked.process.wait(PATIENCE) == 1, "a blocked mirror wrote its copy"
    kazoo.retry(kazoo.exists, "/")
    assert kazoo.client_id[0] == session_id and lock.is_acquired and holder in kazoo.get_children("/lock"), "the lock was lost"
    resume_all(mirror.server.address, sessions, ephemerals)
    writers.client.retry(writers.client.exists, "/")
    writers.stop()
    assert not set(writers.acknowledged) - set(kazoo.get_children("/written")), "acknowledged writes are missing"
    lock.release()

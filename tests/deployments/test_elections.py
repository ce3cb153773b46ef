"""What kazoo's clients notice of an election."""

import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from queue import Queue

import pytest
from harness.sandbox import PATIENCE, kill, stop, until
from harness.servers import Servers
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import ConnectionClosedError, ConnectionLoss, SessionExpiredError, SessionMovedError
from kazoo.protocol.states import EventType

TICK = 2
SETTINGS = f"tickTime={TICK * 1000}\ninitLimit=10\nsyncLimit=5\n"
WRITES_IN_FLIGHT = 20


class Client(KazooClient):
    """A client of one server. It never reconnects, so that it can neither hide a lost connection nor reclaim its session."""

    def __init__(self, server, session=None):
        # A long session has rare pings, which would reveal to a server that the session has moved.
        super().__init__(server.address, timeout=20 * TICK, client_id=session, connection_retry={"max_tries": 1})
        self.start(PATIENCE)
        self.is_disconnected = threading.Event()
        self.add_listener(self.note)

    def note(self, state):
        if state != KazooState.CONNECTED:
            self.is_disconnected.set()


class Ensemble:
    def __init__(self, sandbox):
        self.processes, self.clients = {}, []
        self.servers = Servers(sandbox, settings=SETTINGS).servers
        self.start(*self.servers)

    def start(self, *servers):
        for server in servers:
            self.processes[server] = server.start()

    def leader_and_followers(self):
        """Waits until all running servers are serving, and returns them."""

        def serving():
            modes = {server: server.mode() for server in self.processes}
            return all(modes.values()) and "leader" in modes.values() and sorted(modes, key=lambda server: modes[server] != "leader")

        return until("the running servers are serving", serving)

    def connect(self, server, session=None):
        self.clients.append(Client(server, session))
        return self.clients[-1]


@pytest.fixture
def ensemble(sandbox):
    ensemble = Ensemble(sandbox)
    yield ensemble
    for client in ensemble.clients:
        client.stop()
        client.close()


def write_and_watch(client, path, versions, is_done):
    """Pipelines pairs of a watching read and a write. The node's version shows a write that was lost, duplicated or reordered."""
    events = Queue()
    client.create(path)
    while not is_done.is_set():
        pairs = [(client.exists_async(path, watch=events.put), client.set_async(path, b"")) for _ in range(WRITES_IN_FLIGHT)]
        for read, write in pairs:
            assert read.get(timeout=PATIENCE).version == versions[path]
            assert write.get(timeout=PATIENCE).version == versions[path] + 1
            events.get(timeout=PATIENCE)
            versions[path] += 1
    client.sync(path)
    assert client.exists(path).version == versions[path]
    assert events.empty()


def await_writes(versions, writers):
    goals = {path: version + 2 * WRITES_IN_FLIGHT for path, version in versions.items()}
    until("all clients write", lambda: any(writer.done() for writer in writers) or all(versions[path] >= goals[path] for path in goals))


@pytest.mark.parametrize("end", [stop, kill])
def test_clients_of_the_survivors_keep_their_connections_writes_and_watches(ensemble, end, is_long):
    for election in range(30 if is_long else 3):
        leader, *followers = ensemble.leader_and_followers()
        clients = {f"/{election}-{number}": ensemble.connect(server) for number, server in enumerate(followers * 2)}
        versions, is_done = dict.fromkeys(clients, 0), threading.Event()
        # This watch waits through the whole election.
        watcher, later, events = ensemble.connect(followers[0]), f"/after-{election}", Queue()
        watcher.exists(later, watch=events.put)
        with ThreadPoolExecutor(len(clients)) as threads:
            writers = [threads.submit(write_and_watch, client, path, versions, is_done) for path, client in clients.items()]
            try:
                await_writes(versions, writers)
                end(ensemble.processes.pop(leader))
                ensemble.leader_and_followers()
                await_writes(versions, writers)
            finally:
                is_done.set()
        assert not [path for path, client in clients.items() if client.is_disconnected.is_set()]
        for client, writer in zip(clients.values(), writers):
            writer.result()
            client.stop()
        ensemble.connect(followers[1]).create(later)
        assert events.get(timeout=PATIENCE).type == EventType.CREATED
        ensemble.start(leader)


def test_server_in_a_minority_closes_its_clients_after_about_one_tick(ensemble):
    leader, survivor, other = ensemble.leader_and_followers()
    idle, writer = ensemble.connect(survivor), ensemble.connect(survivor)
    kill(ensemble.processes.pop(other))
    kill(ensemble.processes.pop(leader))
    began, write = time.monotonic(), writer.create_async("/without-quorum")
    until("both clients are disconnected", lambda: idle.is_disconnected.is_set() and writer.is_disconnected.is_set())
    assert time.monotonic() - began < 2 * TICK
    write.wait(PATIENCE)
    assert write.exception


def assert_old_write_has_no_effect(ensemble, write):
    with suppress(ConnectionLoss, ConnectionClosedError, SessionExpiredError, SessionMovedError):
        write.get(timeout=PATIENCE)
    reader = ensemble.connect(ensemble.leader_and_followers()[0])
    reader.sync("/node")
    assert reader.get("/node")[0] == b"new"


@pytest.mark.parametrize("session_moves", ["before_the_election", "after_the_election"])
def test_abandoned_connection_cannot_overwrite_the_new_connections_write(ensemble, session_moves):
    leader, first, second = ensemble.leader_and_followers()
    old = ensemble.connect(first)
    old.create("/node")
    session = old.client_id
    if session_moves == "before_the_election":
        ensemble.connect(second, session).set("/node", b"new")
    kill(ensemble.processes.pop(leader))
    ensemble.leader_and_followers()
    if session_moves == "after_the_election":
        ensemble.connect(second, session).set("/node", b"new")
    assert_old_write_has_no_effect(ensemble, old.set_async("/node", b"old"))


def test_write_that_waits_in_a_paused_server_does_not_run_after_its_session_has_moved(ensemble):
    leader, first, second = ensemble.leader_and_followers()
    old = ensemble.connect(first)
    old.create("/node")
    ensemble.processes[first].send_signal(signal.SIGSTOP)
    write = old.set_async("/node", b"old")
    ensemble.connect(second, old.client_id).set("/node", b"new")
    kill(ensemble.processes.pop(leader))
    ensemble.processes[first].send_signal(signal.SIGCONT)
    assert_old_write_has_no_effect(ensemble, write)

"""kazoo's client and recipes with three servers, whose leader is killed or paused."""

import signal
import threading
import time
from contextlib import suppress

import pytest
from harness.kazoo_clients import QUICK_FAILOVER, SESSION_TIMEOUT, Client
from harness.sandbox import PATIENCE, seconds_until, until
from harness.servers import Servers
from kazoo.exceptions import (
    BadVersionError,
    ConnectionClosedError,
    ConnectionLoss,
    KazooException,
    NoAuthError,
    NodeExistsError,
    NotEmptyError,
    OperationTimeoutError,
)
from kazoo.security import make_digest_acl, make_digest_acl_credential

SUPER = "super", "of all"


@pytest.fixture
def servers(sandbox):
    superuser = f"DigestAuthenticationProvider.superDigest={make_digest_acl_credential(*SUPER)}\n"
    servers = Servers(sandbox, settings=QUICK_FAILOVER + superuser)
    servers.start_until_serving()
    yield servers
    sandbox.run_deferred()
    servers.stop_in_turn()


def connect(servers, first, **options):
    return Client(servers.sandbox, servers.hosts(first), **options)


def retry(call):
    """Retries a call while the connection is lost, as an application does."""

    def succeeds():
        with suppress(ConnectionLoss, OperationTimeoutError):
            call()
            return True

    until("a call is answered", succeeds)


def test_nodes_versions_transactions_and_acls(servers):
    one, other = connect(servers, 0), connect(servers, 1)
    assert one.create("/nodes/a/b", b"x", makepath=True) == "/nodes/a/b"
    data, stat = one.get("/nodes/a/b")
    assert (data, stat.version, stat.numChildren) == (b"x", 0, 0)
    assert one.set("/nodes/a/b", b"y", 0).version == 1
    for wrong, error in [
        (lambda: one.set("/nodes/a/b", b"z", 0), BadVersionError),
        (lambda: one.create("/nodes/a/b"), NodeExistsError),
        (lambda: one.delete("/nodes/a"), NotEmptyError),
    ]:
        with pytest.raises(error):
            wrong()
    names = [one.create("/nodes/s-", sequence=True) for _ in range(3)]
    assert names == [f"/nodes/s-000000000{n}" for n in (1, 2, 3)], names
    other.sync("/")
    assert other.get("/nodes/a/b")[0] == b"y"
    transaction = one.transaction()
    transaction.create("/nodes/t")
    transaction.set_data("/nodes/a/b", b"t")
    transaction.check("/nodes/a/b", 7)
    results = transaction.commit()
    assert isinstance(results[2], BadVersionError) and not one.exists("/nodes/t"), results
    one.add_auth("digest", "ann:secret")
    one.create("/nodes/own", b"s", acl=[make_digest_acl("ann", "secret", all=True)])
    other.sync("/")
    with pytest.raises(NoAuthError):
        other.get("/nodes/own")
    assert one.get("/nodes/own")[0] == b"s"
    other.add_auth("digest", ":".join(SUPER))
    assert other.get("/nodes/own")[0] == b"s", "the super user cannot read a protected node"
    one.delete("/nodes", recursive=True)


def test_watches_report_changes_at_a_different_server(servers):
    one, other = connect(servers, 0), connect(servers, 2)
    seen, children, data = [], [], []
    one.create("/watched", b"0")
    other.sync("/")
    assert other.get("/watched", watch=seen.append)[0] == b"0"
    other.ChildrenWatch("/watched", lambda names: children.append(sorted(names)))
    other.DataWatch("/watched", lambda value, stat: data.append(value))
    for n in range(1, 4):
        one.set("/watched", str(n).encode())
    one.create("/watched/a")
    until("the recipe has seen the last value", lambda: data and data[-1] == b"3")
    until("the recipe has seen the child", lambda: children and children[-1] == ["a"])
    assert len(seen) == 1 and seen[0].type == "CHANGED" and seen[0].path == "/watched", seen
    one.delete("/watched", recursive=True)


def test_counter_queue_barrier_party_and_lock(servers):
    clients = [connect(servers, n) for n in range(3)]
    counters = [client.Counter("/counter") for client in clients]
    for counter in counters:
        counter += 5
    clients[0].sync("/")
    assert clients[0].Counter("/counter").value == 15
    queue = clients[0].Queue("/queue")
    for n in range(5):
        queue.put(str(n).encode())
    taken = [clients[n % 3].Queue("/queue") for n in range(5)]
    got = []
    for client, each in zip([0, 1, 2, 0, 1], taken):
        clients[client].sync("/")
        got.append(each.get())
    assert got == [b"0", b"1", b"2", b"3", b"4"], got
    barrier = clients[0].Barrier("/barrier")
    barrier.create()
    passed = []
    waiting = threading.Thread(target=lambda: passed.append(clients[1].Barrier("/barrier").wait(PATIENCE)))
    waiting.start()
    barrier.remove()
    waiting.join()
    assert passed == [True]
    parties = [client.Party("/party", f"member-{n}") for n, client in enumerate(clients)]
    for party in parties:
        party.join()
    until("all are in the party", lambda: len(parties[0]) == 3)
    inside, most = [], []

    def hold(client):
        for _ in range(5):
            with client.Lock("/lock", str(client.client_id[0])):
                inside.append(client)
                most.append(len(inside))
                inside.remove(client)

    holders = [threading.Thread(target=hold, args=(client,)) for client in clients]
    for each in holders:
        each.start()
    for each in holders:
        each.join()
    assert max(most) == 1 and len(most) == 15, "several clients held the lock at the same time"


class Worker(threading.Thread):
    """Creates one node after the other, and records which were acknowledged, and when."""

    def __init__(self, sandbox, client, name):
        super().__init__(daemon=True)
        self.client, self.name_of, self.done, self.failure = client, name, [], "the thread has crashed"
        self.stopping = threading.Event()
        sandbox.defer(self.stopping.set)

    def run(self):
        number = 0
        try:
            while not self.stopping.is_set():
                path = f"/log/{self.name_of}-{number}"
                epoch = 0
                try:
                    _, stat = self.client.create(path, b"", include_data=True)
                    epoch = stat.czxid >> 32
                except NodeExistsError:
                    pass  # The connection was lost after the write, before its answer.
                except (ConnectionLoss, OperationTimeoutError):
                    time.sleep(0.01)
                    continue
                self.done.append((time.monotonic(), epoch, path))
                number += 1
            self.failure = None
        except KazooException as failure:  # Checked after `join`.
            self.failure = failure

    def wrote_since(self, moment):
        return bool(self.done) and self.done[-1][0] > moment

    def wrote_in(self, epoch):
        return any(at_epoch >= epoch for _, at_epoch, _ in self.done[-50:])


def await_writes_after(epoch, workers):
    until("every client writes under a new leader", lambda: all(worker.wrote_in(epoch + 1) for worker in workers))


def test_killed_leader_costs_no_session_write_lock_or_election(servers, size):
    setup = connect(servers, 0)
    for path in ("/log", "/mark"):
        setup.create(path)
    workers = [Worker(servers.sandbox, connect(servers, n % 3), f"w{n}") for n in range(6)]
    for worker in workers:
        worker.start()

    candidates = [connect(servers, n) for n in range(3)]
    leading, ends = [], threading.Event()
    servers.sandbox.defer(ends.set)

    def lead(client):
        leading.append(client)
        ends.wait()

    elections = [client.Election("/election", str(n)) for n, client in enumerate(candidates)]

    def run(election, client):
        try:
            election.run(lead, client)
        except ConnectionClosedError:
            pass  # The first leader closes its session while it leads.

    running = [threading.Thread(target=run, args=each, daemon=True) for each in zip(elections, candidates)]
    for each in running:
        each.start()
    until("one candidate leads", lambda: len(leading) == 1)
    until("all are candidates", lambda: len(elections[0].contenders()) == 3)

    owner, rival = connect(servers, 1), connect(servers, 2)
    lock = owner.Lock("/held", "owner")
    assert lock.acquire(timeout=PATIENCE)
    changes = []
    rival.DataWatch("/mark", lambda value, stat: changes.append(value))
    everybody = [setup, owner, rival, *candidates, *(worker.client for worker in workers)]
    sessions = [client.client_id[0] for client in everybody]

    for round_ in range(size("rounds", 3)):
        servers.until_serving()
        until("all workers write", lambda: all(worker.wrote_since(time.monotonic() - 1) for worker in workers))
        victim = servers.leader()
        epoch = max(worker.done[-1][1] for worker in workers)
        servers.servers[victim].kill()
        killed = time.monotonic()
        await_writes_after(epoch, workers)
        took = time.monotonic() - killed
        assert took < SESSION_TIMEOUT, f"clients could not write for {took:.1f} s"
        mark = str(round_).encode()
        retry(lambda mark=mark: setup.set("/mark", mark))
        until("a watch reports the change", lambda mark=mark: changes and changes[-1] == mark)
        assert not rival.Lock("/held", "rival").acquire(blocking=False), "another client got the lock"
        assert len(leading) == 1, "the election has a second leader"
        print(f"server {victim + 1}, the leader, killed: all clients write again after {took:.2f} s")
        servers.start(victim)
    servers.until_serving()

    for worker in workers:
        worker.stopping.set()
    for worker in workers:
        worker.join()
        assert worker.failure is None, repr(worker.failure)
    for client, session in zip(everybody, sessions):
        assert not client.has_lost_session() and client.client_id[0] == session, ("a client lost its session", client.states)
    retry(lambda: setup.sync("/"))
    there = set(setup.get_children("/log"))
    acked = {path.rsplit("/", 1)[1] for worker in workers for _, _, path in worker.done}
    assert acked == there, f"acknowledged but missing: {acked - there}, present but not acknowledged: {there - acked}"
    print(f"all {len(acked)} acknowledged writes exist, and no others")

    first = leading[0]
    candidates.remove(first)
    first.end()
    seconds_until(lambda: len(leading) == 2, SESSION_TIMEOUT)
    assert leading[1] in candidates
    ends.set()
    for each in elections:
        each.cancel()
    lock.release()


def test_paused_leader_is_replaced_and_then_follows(servers):
    """Pauses the leader's process, like a machine that hangs: its connections stay open, but it sends nothing."""
    workers = [Worker(servers.sandbox, connect(servers, n % 3), f"f{n}") for n in range(6)]
    workers[0].client.ensure_path("/log")
    for worker in workers:
        worker.start()
    servers.until_serving()
    until("all workers write", lambda: all(worker.wrote_since(time.monotonic() - 1) for worker in workers))
    victim = servers.leader()
    epoch = max(worker.done[-1][1] for worker in workers)
    process = servers.processes[victim]
    process.send_signal(signal.SIGSTOP)
    frozen = time.monotonic()
    try:
        await_writes_after(epoch, workers)
    finally:
        process.send_signal(signal.SIGCONT)
    took = time.monotonic() - frozen
    assert took < SESSION_TIMEOUT, f"clients could not write for {took:.1f} s"
    until("the old leader follows", lambda: servers.servers[victim].mode() == "follower")
    for worker in workers:
        worker.stopping.set()
        worker.join()
        assert worker.failure is None and not worker.client.has_lost_session(), (repr(worker.failure), worker.client.states)
    workers[0].client.sync("/")
    there = {name for name in workers[0].client.get_children("/log") if name.startswith("f")}
    acked = {path.rsplit("/", 1)[1] for worker in workers for _, _, path in worker.done}
    assert acked == there, f"acknowledged but missing: {acked - there}, present but not acknowledged: {there - acked}"
    print(f"server {victim + 1}, the leader, paused: all clients write again after {took:.2f} s, and nothing is lost")


def test_closed_session_loses_its_ephemerals_and_cannot_be_resumed(servers):
    closing, other = connect(servers, 0, timeout=1.5), connect(servers, 1)
    closing.create("/closing", ephemeral=True)
    session = closing.client_id
    closing.end()
    until("the ephemeral is deleted with its session", lambda: not other.exists("/closing"))
    assert connect(servers, 0, timeout=1.5, client_id=session).client_id != session

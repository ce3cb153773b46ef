"""quorate shares a lock with kazoo, and with Curator. Its side is the example `with_lock`, with one process for each turn.

kazoo and Curator are not tested with each other, because Curator ignores kazoo's nodes.
"""

import os
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from harness.java import CURATOR_JAR, curator
from harness.kazoo_clients import QUICK_FAILOVER, Client
from harness.sandbox import PATIENCE, await_success, needs, until
from harness.servers import Servers

PATH = "/shared"
ROUNDS = 8
# The holder creates this directory, which fails if there is a second holder.
MARKER = "held"


class Curator:
    """Curator's InterProcessMutex, in a Java process."""

    def __init__(self, sandbox, client):
        hosts = ",".join(f"{host}:{port}" for host, port in client.hosts)
        self.process = sandbox.start("curator", *curator("CuratorLock.java"), hosts, PATH, answers=True)

    def acquire(self, blocking=True):
        return self.process.ask("acquire" if blocking else "try") == "true"

    def release(self):
        self.process.ask("release")


class CuratorInPython:
    """The algorithm of Curator's InterProcessMutex: it sorts all nodes by what follows `lock-`, and waits for its predecessor."""

    def __init__(self, client):
        self.client, self.node = client, None

    def acquire(self, blocking=True):
        self.node = self.client.create(f"{PATH}/_c_{uuid.uuid4()}-lock-", ephemeral=True, sequence=True)
        while True:
            names = sorted(self.client.get_children(PATH), key=lambda name: name.rpartition("lock-")[2])
            place = names.index(self.node.rpartition("/")[2])
            if place == 0:
                return True
            if not blocking:
                self.release()
                return False
            deleted = threading.Event()
            if self.client.exists(f"{PATH}/{names[place - 1]}", watch=lambda _, deleted=deleted: deleted.set()):
                assert deleted.wait(PATIENCE), "the contender in front has not left"

    def release(self):
        self.client.delete(self.node)


def with_lock(servers, *command, answers=False):
    """Starts a process that holds quorate's lock while it runs a command."""
    sandbox = servers.sandbox
    return sandbox.start("with_lock", sandbox.program("examples/with_lock"), servers.hosts(), PATH, *command, answers=answers)


def one_waits_for_the_other(servers, client, other):
    """Each side holds the lock once, while the other one wants it."""
    cat = with_lock(servers, "cat", answers=True)
    assert cat.ask("held") == "held"
    assert not other.acquire(blocking=False), "the lock was given away while quorate held it"
    cat.stdin.close()
    await_success(cat)
    assert other.acquire()
    waiting = with_lock(servers, "mkdir", MARKER)
    until("quorate waits", lambda: len(client.get_children(PATH)) == 2)
    # If quorate did not wait, it would soon run its command.
    time.sleep(0.2)
    assert not os.path.exists(MARKER), "quorate took the lock while a different client held it"
    other.release()
    await_success(waiting)
    assert os.path.exists(MARKER)
    os.rmdir(MARKER)


def all_take_turns(servers, others):
    """All want the lock at the same time."""

    def hold(lock):
        for _ in range(ROUNDS):
            lock.acquire()
            try:
                os.mkdir(MARKER)
                time.sleep(0.005)
                os.rmdir(MARKER)
            finally:
                lock.release()

    def hold_with_quorate():
        for _ in range(ROUNDS):
            await_success(with_lock(servers, "sh", "-c", f"mkdir {MARKER} && sleep 0.005 && rmdir {MARKER}"))

    threads = ThreadPoolExecutor(len(others) + 3)
    for holder in [threads.submit(hold, other) for other in others] + [threads.submit(hold_with_quorate) for _ in range(3)]:
        holder.result(PATIENCE)


def share(sandbox, new_lock):
    servers = Servers(sandbox, settings=QUICK_FAILOVER)
    servers.start_until_serving()
    clients = [Client(sandbox, servers.hosts(n)) for n in range(3)]
    # kazoo creates the node only once, so it must not be a container.
    clients[0].ensure_path(PATH)
    one_waits_for_the_other(servers, clients[0], new_lock(clients[0]))
    all_take_turns(servers, [new_lock(client) for client in clients])
    clients[0].sync(PATH)
    assert clients[0].get_children(PATH) == [], "a contender is left"
    sandbox.run_deferred()
    servers.stop_in_turn()


def test_lock_is_shared_with_kazoo(sandbox):
    share(sandbox, lambda client: client.Lock(PATH, extra_lock_patterns=["-lock-"]))


def test_lock_is_shared_with_curator(sandbox):
    needs("javac", CURATOR_JAR)
    share(sandbox, lambda client: Curator(sandbox, client))


def test_lock_is_shared_with_the_algorithm_of_curator(sandbox):
    """This also runs on a machine without Java."""
    share(sandbox, CuratorInPython)

"""Sends the most expensive requests to servers with very many nodes, and measures how long the writes of other clients wait.

    .ci/pytest tests/deployments/test_expensive_requests.py --programs target/release --long -s --requests lists,counts

As in `test_overload.py`, no figure makes the test fail, and a run without `--long` only shows that this tool works.
"""

import multiprocessing
import selectors
import struct
import time

from harness import expensive_requests
from harness.bystanders import Bystanders
from harness.expensive_requests import KINDS, MOST, SLOW
from harness.wire import OPEN, Closed, Session


class Greedy:
    """A connection that sends as many requests as it can, and discards the answers. With `once`, it sends each request only once."""

    def __init__(self, port, kind, number, once):
        self.session = Session(f"127.0.0.1:{port}", timeout=40_000)
        frames = [struct.pack(">i", len(frame)) + frame for frame in kind(self.session, number)]
        # Small requests are sent many at a time. Otherwise this test would use the processors instead of the servers.
        self.batch = max(1, (64 << 10) // len(frames[0])) if len(frames) == 1 and not once else 1
        self.once = once
        self.socket, self.frames = self.session.socket, [frame * self.batch for frame in frames]
        self.socket.setblocking(False)
        self.sent, self.left = 0, memoryview(b"")
        self.wanted = selectors.EVENT_READ | (selectors.EVENT_WRITE if frames else 0)

    def write(self):
        if not self.left:
            if self.once and self.sent == len(self.frames):
                return
            self.left, self.sent = memoryview(self.frames[self.sent % len(self.frames)]), self.sent + self.batch
        self.left = self.left[self.socket.send(self.left) :]

    def read(self, space):
        """Looks at nothing: clients that parse millions of events would take the processors from the servers."""
        if not self.socket.recv_into(space):
            raise Closed


def greedy_clients(port, kind, numbers, once, together, stop, result):
    """Opens several such connections to one server. They wait at the barrier when all are open, and again before they start."""
    sent, lost, space = 0, 0, bytearray(1 << 20)
    watched = selectors.DefaultSelector()

    def add(number):
        client = Greedy(port, kind, number, once)
        watched.register(client.socket, client.wanted, client)

    try:
        for number in numbers:
            add(number)
    except BaseException:
        together.abort()
        raise
    together.wait()
    together.wait()
    while not stop.is_set():
        for key, ready in watched.select(0.1):
            client = key.data
            try:
                if ready & selectors.EVENT_READ:
                    client.read(space)
                if ready & selectors.EVENT_WRITE:
                    client.write()
            except BlockingIOError:
                pass
            except (OSError, Closed):
                watched.unregister(client.socket)
                client.session.drop()
                sent, lost = sent + client.sent, lost + 1
    for key in list(watched.get_map().values()):
        sent += key.data.sent
        key.data.session.drop()
    result.put((sent, lost))


def fill(port, path, first, last, flags=0):
    session = Session(f"127.0.0.1:{port}", timeout=40_000)
    expensive_requests.fill(session, path, first, last, flags)
    session.drop()


def measure(ensemble, kind, connections, seconds):
    together, stop, results = multiprocessing.Barrier(4, timeout=300), multiprocessing.Event(), multiprocessing.Queue()
    clients = [
        multiprocessing.Process(target=greedy_clients, args=(port, kind, range(n, connections, 3), not ensemble.is_long, together, stop, results))
        for n, port in enumerate(ensemble.client_ports)
    ]
    for client in clients:
        client.start()
    together.wait()
    watching = Bystanders(ensemble)
    ensemble.pause(0.5)
    together.wait()
    time.sleep(seconds)
    stop.set()
    found = [results.get(timeout=300) for _ in clients]
    ensemble.pause(1)
    watching.report(f"{kind.__name__} ({sum(sent for sent, _ in found)} sent, {sum(lost for _, lost in found)} lost)")
    for client in clients:
        client.join()


def test_other_clients_keep_writing(overloaded, pytestconfig, size, is_long):
    kinds = [kind for kind in KINDS if is_long or kind not in SLOW]
    if names := pytestconfig.option.requests:
        kinds = [getattr(expensive_requests, name) for name in names.split(",")]
    # The connections of a kind have up to two roles.
    connections = size("connections", 2, long=30)
    nodes = size("nodes", 2 * connections * MOST, long=1_000_000)
    ensemble = overloaded("maxClientCnxns=0\nextendedTypesEnabled=true\n")

    began, victim = time.monotonic(), ensemble.servers[ensemble.victim]
    session = Session(victim.address, timeout=40_000)
    for path in ("/wide", "/many"):
        session.call("create", path, b"", OPEN, 0)
    with multiprocessing.Pool(2) as pool:
        pool.starmap(fill, [(victim.client, path, 0, nodes // 2) for path in ("/wide", "/many")])
    print(f"{nodes} nodes after {time.monotonic() - began:.0f} s")
    for kind in kinds:
        measure(ensemble, kind, connections, size("seconds", 0.05, long=4))

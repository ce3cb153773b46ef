"""Many clients in one process that write as fast as the servers allow.

They share one thread and decode only the error code of an answer, to leave the processors to the servers: 50,000 small writes a
second use a fifth of one processor.
"""

import multiprocessing
import selectors
import socket
import struct
import time

from harness.sandbox import seconds_until
from harness.wire import OPEN, Session, Writer

EXISTS = -110
ANSWER = struct.Struct(">iiqi")


class Client:
    """Sets the data of its nodes in turn, with up to `window` requests in flight."""

    def __init__(self, port: int, paths: list[str], size: int, window: int) -> None:
        self.session = Session(f"127.0.0.1:{port}", timeout=30_000)
        requests = b""
        for path in paths:
            assert self.session.call("create", path, b"", OPEN, 0).error in (0, EXISTS)
            request = struct.pack(">ii", 1, 5) + Writer().string(path).buffer(b"x" * size).int(-1).bytes()
            requests += struct.pack(">i", len(request)) + request
        self.length = 4 + len(request)
        self.requests = memoryview(requests * max(1, 65_536 // len(requests)))
        self.socket, self.rest = self.session.socket, b""
        # Small buffers, because clients and servers share the socket memory of this machine.
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 17)
        self.socket.setblocking(False)
        self.sent, self.may_send = 0, window * self.length
        self.heard = time.monotonic()

    def send(self) -> bool:
        """Sends as much as the window allows. Returns False if the socket cannot take all of it yet."""
        while self.sent < self.may_send:
            begin = self.sent % len(self.requests)
            try:
                self.sent += self.socket.send(self.requests[begin : begin + self.may_send - self.sent])
            except BlockingIOError:
                return False
        return True

    def receive(self) -> tuple[int, int]:
        """Returns how many writes were executed, and how many refused."""
        received = self.socket.recv(1 << 18)
        if not received:
            raise ConnectionResetError
        data, at, done, refused = self.rest + received, 0, 0, 0
        while len(data) - at >= ANSWER.size:
            length, _xid, _zxid, error = ANSWER.unpack_from(data, at)
            if len(data) - at < 4 + length:
                break
            at += 4 + length
            done, refused = done + (error == 0), refused + (error != 0)
        self.rest = data[at:]
        self.may_send += (done + refused) * self.length
        return done, refused


class Load:
    """Clients that share the nodes and are spread over `ports`, until `stop`. Counts executed writes, refused writes and lost connections."""

    def __init__(self, ports: list[int], clients: int, nodes: int, size: int, window: int) -> None:
        self.counts = multiprocessing.Array("q", 5, lock=False)
        self.began = multiprocessing.Event()
        self.process = multiprocessing.Process(target=self._run, args=(ports, clients, nodes, size, window), daemon=True)
        self.process.start()
        while not self.began.wait(0.1):
            assert self.process.is_alive(), "the clients of the load failed to start"

    @property
    def done(self) -> int:
        return self.counts[0]

    @property
    def refused(self) -> int:
        return self.counts[1]

    @property
    def lost(self) -> int:
        return self.counts[2]

    @property
    def silence(self) -> float:
        """The longest time that a client waited for its next answer, in seconds."""
        return self.counts[3] / 1000

    def rate(self, seconds: float) -> float:
        """Measures the writes per second for this time, or until the first write if that takes longer."""
        done, began = self.done, time.monotonic()
        time.sleep(seconds)
        seconds_until(lambda: self.done > done)
        return (self.done - done) / (time.monotonic() - began)

    def limit(self, rate: float) -> None:
        """Keeps to this many writes per second from now on."""
        self.counts[4] = int(rate)

    def stop(self) -> None:
        self.process.terminate()
        self.process.join()

    def _run(self, ports: list[int], count: int, nodes: int, size: int, window: int) -> None:
        ready = selectors.DefaultSelector()
        for number in range(count):
            paths = [f"/load-{node:04}" for node in range(number, nodes, count)]
            client = Client(ports[number % len(ports)], paths, size, window)
            ready.register(client.socket, selectors.EVENT_READ | selectors.EVENT_WRITE, client)
        self.began.set()
        clients = [key.data for key in ready.get_map().values()]
        looked = due = time.monotonic()
        while True:
            for key, events in ready.select(1):
                done = self.done
                try:
                    self._go_on(ready, key.data, key.events, events)
                except OSError:
                    ready.unregister(key.data.socket)
                    clients.remove(key.data)
                    self.counts[2] += 1
                if self.counts[4]:
                    # A pause of the servers is made up for, but only a short one.
                    due = max(due, time.monotonic() - 0.1) + (self.done - done) / self.counts[4]
                    time.sleep(max(0, due - time.monotonic()))
            if time.monotonic() > looked + 1:
                looked = time.monotonic()
                silence = looked - min((client.heard for client in clients), default=looked)
                self.counts[3] = max(self.counts[3], int(silence * 1000))

    def _go_on(self, ready: selectors.BaseSelector, client: Client, asked: int, events: int) -> None:
        if events & selectors.EVENT_READ:
            done, refused = client.receive()
            self.counts[0] += done
            self.counts[1] += refused
            client.heard = time.monotonic()
        wanted = selectors.EVENT_READ | (0 if client.send() else selectors.EVENT_WRITE)
        if wanted != asked:
            ready.modify(client.socket, wanted, client)

"""ZooKeeper's client protocol in a few lines: enough to send any request and to see every byte of the answers.

It is made to compare servers, not for applications: it retries nothing, hides nothing, and returns answers as plain tuples, so
that those of two servers can be compared completely.
"""

import builtins
import socket
import struct
from collections import deque, namedtuple
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Self

Stat = namedtuple(
    "Stat",
    "czxid mzxid ctime mtime version cversion aversion owner data_length children pzxid",
)
Event = namedtuple("Event", "kind state path")
Reply = namedtuple("Reply", "zxid error body")

NOTIFICATION, PING, AUTH, SET_WATCHES = -1, -2, -4, -8
# The operations of a multi, and the requests of `Session.pipeline`: a name from `OPERATIONS`, and its arguments.
Operation = Sequence[Any]
Acl = Sequence[tuple[int, str, str]]
OPEN = [(31, "world", "anyone")]


class Writer:
    """Encodes records."""

    def __init__(self) -> None:
        self.parts: list[bytes] = []

    def int(self, value: builtins.int) -> Self:
        self.parts.append(struct.pack(">i", value))
        return self

    def long(self, value: builtins.int) -> Self:
        self.parts.append(struct.pack(">q", value))
        return self

    def bool(self, value: builtins.bool) -> Self:
        self.parts.append(b"\x01" if value else b"\x00")
        return self

    def buffer(self, value: builtins.bytes | None) -> Self:
        if value is None:
            return self.int(-1)
        self.int(len(value))
        self.parts.append(value)
        return self

    def string(self, value: str | None) -> Self:
        return self.buffer(None if value is None else value.encode("utf-8", "surrogatepass"))

    def strings(self, values: Sequence[str]) -> Self:
        self.int(len(values))
        for value in values:
            self.string(value)
        return self

    def acl(self, entries: Acl | None) -> Self:
        if entries is None:
            return self.int(-1)
        self.int(len(entries))
        for perms, scheme, name in entries:
            self.int(perms).string(scheme).string(name)
        return self

    def bytes(self) -> builtins.bytes:
        return b"".join(self.parts)


class Reader:
    """Decodes records."""

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def _unpack(self, form: str, size: builtins.int) -> Any:
        (value,) = struct.unpack_from(form, self.data, self.at)
        self.at += size
        return value

    def int(self) -> builtins.int:
        return self._unpack(">i", 4)

    def long(self) -> builtins.int:
        return self._unpack(">q", 8)

    def bool(self) -> builtins.bool:
        return self._unpack(">?", 1)

    def buffer(self) -> bytes | None:
        size = self.int()
        if size < 0:
            return None
        value = self.data[self.at : self.at + size]
        self.at += size
        return value

    def string(self) -> str | None:
        value = self.buffer()
        return None if value is None else value.decode()

    def strings(self) -> list[str | None]:
        return [self.string() for _ in range(self.int())]

    def stat(self) -> Stat:
        return Stat(
            self.long(), self.long(), self.long(), self.long(), self.int(), self.int(), self.int(),
            self.long(), self.int(), self.int(), self.long(),
        )  # fmt: skip

    def acl(self) -> list[tuple[builtins.int, str | None, str | None]]:
        return [(self.int(), self.string(), self.string()) for _ in range(self.int())]

    def rest(self) -> bytes:
        """Returns and consumes all remaining bytes."""
        value, self.at = self.data[self.at :], len(self.data)
        return value


# For each operation: its number, how to encode its request, and how to decode its answer.


def _create(path: str, data: bytes | None, acl: Acl, flags: int) -> bytes:
    return Writer().string(path).buffer(data).acl(acl).int(flags).bytes()


def _path_version(path: str, version: int) -> bytes:
    return Writer().string(path).int(version).bytes()


def _path_watch(path: str, watch: bool = False) -> bytes:
    return Writer().string(path).bool(watch).bytes()


def _path(path: str) -> bytes:
    return Writer().string(path).bytes()


def _nothing(_reader: Reader) -> tuple[()]:
    return ()


def _sorted(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(sorted(names))


OPERATIONS: dict[str, tuple[int, Callable[..., bytes], Callable[[Any], Any]]] = {
    "create": (1, _create, lambda r: (r.string(),)),
    "delete": (2, _path_version, _nothing),
    "exists": (3, _path_watch, lambda r: (r.stat(),)),
    "get": (4, _path_watch, lambda r: (r.buffer(), r.stat())),
    "set": (5, lambda path, data, version: Writer().string(path).buffer(data).int(version).bytes(), lambda r: (r.stat(),)),
    "get_acl": (6, _path, lambda r: (tuple(r.acl()), r.stat())),
    "set_acl": (7, lambda path, acl, version: Writer().string(path).acl(acl).int(version).bytes(), lambda r: (r.stat(),)),
    "children": (8, _path_watch, lambda r: (_sorted(r.strings()),)),
    "sync": (9, _path, lambda r: (r.string(),)),
    "children2": (12, _path_watch, lambda r: (_sorted(r.strings()), r.stat())),
    "check": (13, _path_version, _nothing),
    "create2": (15, _create, lambda r: (r.string(), r.stat())),
    "reconfig": (
        16,
        lambda joining, leaving, members, config: Writer().string(joining).string(leaving).string(members).long(config).bytes(),
        lambda r: (r.buffer(), r.stat()),
    ),
    "check_watches": (17, _path_version, _nothing),
    "remove_watches": (18, _path_version, _nothing),
    "create_container": (19, _create, lambda r: (r.string(), r.stat())),
    "delete_container": (20, _path, _nothing),
    "create_ttl": (
        21,
        lambda path, data, acl, flags, ttl: _create(path, data, acl, flags) + Writer().long(ttl).bytes(),
        lambda r: (r.string(), r.stat()),
    ),
    "ephemerals": (103, _path, lambda r: (_sorted(r.strings()),)),
    "descendants": (104, _path, lambda r: (r.int(),)),
    "add_watch": (106, _path_version, lambda r: (r.int(),)),
    # Sorted, because ZooKeeper returns the identities in any order. Quorate returns the address, then the others in order of authentication.
    "who_am_i": (107, lambda: b"", lambda r: (tuple(sorted((r.string(), r.string()) for _ in range(r.int()))),)),
    "close": (-11, lambda: b"", _nothing),
}
RESULTS = {number: read for number, _write, read in OPERATIONS.values()}


def _multi(operations: Iterable[Operation]) -> bytes:
    out = Writer()
    for name, *arguments in operations:
        number, write, _read = OPERATIONS[name]
        out.int(number).bool(False).int(-1)
        out.parts.append(write(*arguments))
    return out.int(-1).bool(True).int(-1).bytes()


def _multi_results(reader: Reader) -> tuple[Any, ...]:
    results: list[Any] = []
    while True:
        kind, done, error = reader.int(), reader.bool(), reader.int()
        if done:
            return (tuple(results), kind, error)
        # A failed operation has the kind -1, and contains its error code twice.
        results.append((kind, error, (reader.int(),) if kind == -1 else RESULTS[kind](reader)))


OPERATIONS["multi"] = (14, _multi, _multi_results)
OPERATIONS["multi_read"] = (22, _multi, _multi_results)


class Closed(Exception):
    """The server has closed the connection."""


class Session:
    """A connection and its session."""

    def __init__(self, address: str, timeout: int = 30_000, resume: tuple[int, bytes | None] = (0, bytes(16)), last_zxid: int = 0) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), timeout=60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.events: list[Event] = []
        self.xid = 0
        hello = Writer().int(0).long(last_zxid).int(timeout).long(resume[0]).buffer(resume[1]).bool(False)
        self.send(hello.bytes())
        reader = Reader(self.receive())
        self.protocol, self.timeout, self.id, self.password = reader.int(), reader.int(), reader.long(), reader.buffer()
        self.read_only = reader.bool()
        self.trailing = reader.rest()

    def send(self, payload: bytes) -> None:
        self.socket.sendall(struct.pack(">i", len(payload)) + payload)

    def receive(self) -> bytes:
        head = self._exactly(4)
        return self._exactly(struct.unpack(">i", head)[0])

    def _exactly(self, size: int) -> bytes:
        parts = []
        while size:
            try:
                part = self.socket.recv(size)
            except ConnectionError as error:
                raise Closed from error
            if not part:
                raise Closed
            parts.append(part)
            size -= len(part)
        return b"".join(parts)

    def _answer(self, xid: int, read: Callable[[Reader], Any]) -> Reply:
        while True:
            reader = Reader(self.receive())
            got, zxid, error = reader.int(), reader.long(), reader.int()
            if got == NOTIFICATION:
                self.events.append(Event(reader.int(), reader.int(), reader.string()))
                continue
            assert got == xid, f"expected the answer to {xid}, but received that to {got}"
            body = read(reader) if error == 0 else ()
            left = reader.rest()
            assert error != 0 or not left, f"the answer has {len(left)} extra bytes: {left!r}"
            return Reply(zxid, error, body)

    def call(self, name: str, *arguments: Any) -> Reply:
        """Sends a request and waits for the answer. Events that arrive before it are added to `events`."""
        number, write, read = OPERATIONS[name]
        self.xid += 1
        self.send(struct.pack(">ii", self.xid, number) + write(*arguments))
        return self._answer(self.xid, read)

    def pipeline(self, requests: Iterable[Operation], window: int = 500) -> list[Reply]:
        """Sends many requests, with up to `window` in flight. Returns the answers."""
        replies = []
        waiting: deque[tuple[int, Callable[[Reader], Any]]] = deque()
        for name, *arguments in requests:
            number, write, read = OPERATIONS[name]
            self.xid += 1
            self.send(struct.pack(">ii", self.xid, number) + write(*arguments))
            waiting.append((self.xid, read))
            if len(waiting) >= window:
                replies.append(self._answer(*waiting.popleft()))
        return replies + [self._answer(*each) for each in waiting]

    def raw(self, number: int, record: bytes = b"") -> Reply:
        """Sends any bytes as a request with any number. Does not decode the body of the answer."""
        self.xid += 1
        self.send(struct.pack(">ii", self.xid, number) + record)
        return self._answer(self.xid, lambda reader: (reader.rest(),))

    def auth(self, scheme: str, credentials: bytes) -> Reply:
        self.send(struct.pack(">ii", AUTH, 100) + Writer().int(0).string(scheme).buffer(credentials).bytes())
        return self._answer(AUTH, _nothing)

    def set_watches(
        self,
        since: int,
        data: Sequence[str] = (),
        exist: Sequence[str] = (),
        child: Sequence[str] = (),
        persistent: Sequence[str] | None = None,
        recursive: Sequence[str] = (),
    ) -> Reply:
        record = Writer().long(since).strings(data).strings(exist).strings(child)
        if persistent is not None:
            record.strings(persistent).strings(recursive)
        self.send(struct.pack(">ii", SET_WATCHES, 101 if persistent is None else 105) + record.bytes())
        return self._answer(SET_WATCHES, _nothing)

    def take_events(self) -> list[Event]:
        """Returns the events so far. Reads a node first, so that no event is still in flight."""
        # A ping would be slow: quorate answers it only after the leader has confirmed the session.
        self.call("exists", "/", False)
        events, self.events = self.events, []
        return events

    def drop(self) -> None:
        self.socket.close()

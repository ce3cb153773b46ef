"""Minimal clients that stay with one server. They have no back-off, and several writes can be in flight."""

import asyncio
import base64
import json
import struct
from collections import deque
from contextlib import closing, suppress
from typing import Any, Protocol

PORT = 2181
SESSION_TIMEOUT_MS = 60_000
HANDSHAKE_TIMEOUT = 1.0
# What a failed request raises. `TimeoutError` is an `OSError`.
FAILURES = (OSError, EOFError)
CREATE, SET_DATA, NODE_EXISTS = 1, 5, -110
# The event loop has only weak references to tasks, and a client may be dropped before its receiver has ended.
RECEIVERS: set[asyncio.Task[None]] = set()


class Client(Protocol):
    """A client that writes to one key."""

    disconnections: int

    async def create(self) -> None: ...
    async def write(self, value: bytes) -> None: ...
    def close(self) -> None: ...


async def exchange(host: str, request: bytes) -> str:
    """Sends a request on a new connection. Returns all that the server sends before it closes the connection."""
    reader, writer = await asyncio.open_connection(host, PORT)
    with closing(writer):
        writer.write(request)
        return (await reader.read()).decode()


async def post(host: str, path: str, fields: dict[str, str]) -> Any:
    """Calls etcd's JSON gateway."""
    body = json.dumps(fields)
    response = await exchange(host, f"POST {path} HTTP/1.0\r\nHost: {host}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode())
    head, _, answer = response.partition("\r\n\r\n")
    if head.split()[1:2] != ["200"]:
        raise OSError(f"etcd refuses {path}: {answer}")
    return json.loads(answer)


class EtcdClient:
    # No connection outlasts its request.
    disconnections = 0

    def __init__(self, host: str, key: str) -> None:
        self.host, self.key = host, base64.b64encode(key.encode()).decode()

    async def create(self) -> None:
        await self.write(b"")

    async def write(self, value: bytes) -> None:
        await post(self.host, "/v3/kv/put", {"key": self.key, "value": base64.b64encode(value).decode()})

    def close(self) -> None:
        """Does nothing, because each request closes its own connection."""


def with_length(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


async def read_frame(reader: asyncio.StreamReader) -> bytes:
    return await reader.readexactly(int.from_bytes(await reader.readexactly(4)))


class ZooKeeperClient:
    """A session in ZooKeeper's protocol. After a disconnection, the next request resumes the session."""

    def __init__(self, host: str, key: str) -> None:
        self.host, self.path = host, with_length(key.encode())
        self.session, self.password, self.xid, self.disconnections = 0, bytes(16), 0, 0
        self.writer: asyncio.StreamWriter | None = None
        self.connecting = asyncio.Lock()
        self.in_flight: deque[asyncio.Future[int]] = deque()

    async def create(self) -> None:
        open_acl = struct.pack(">ii", 1, 31) + with_length(b"world") + with_length(b"anyone")
        await self._call(CREATE, self.path + with_length(b"") + open_acl + struct.pack(">i", 0))

    async def write(self, value: bytes) -> None:
        await self._call(SET_DATA, self.path + with_length(value) + struct.pack(">i", -1))

    def close(self) -> None:
        if self.writer:
            self.writer.transport.abort()

    async def _call(self, operation: int, record: bytes) -> None:
        async with self.connecting, asyncio.timeout(HANDSHAKE_TIMEOUT):
            writer = self.writer or await self.connect()
        self.xid += 1
        reply: asyncio.Future[int] = asyncio.Future()
        self.in_flight.append(reply)
        writer.write(with_length(struct.pack(">ii", self.xid, operation) + record))
        if (error := await reply) not in (0, NODE_EXISTS):
            raise OSError(f"the server refuses the request with the error {error}")

    async def connect(self) -> asyncio.StreamWriter:
        """Opens a connection, and starts or resumes the session. The client must not be connected."""
        reader, writer = await asyncio.open_connection(self.host, PORT)
        try:
            writer.write(with_length(struct.pack(">iqiq", 0, 0, SESSION_TIMEOUT_MS, self.session) + with_length(self.password) + b"\0"))
            _, timeout, self.session, _, self.password = struct.unpack_from(">iiqi16s", await read_frame(reader))
            if timeout <= 0:
                self.session = 0
                raise OSError("the session has expired")
        except BaseException:
            writer.close()
            raise
        self.writer, self.receiver = writer, asyncio.create_task(self._receive(reader))
        RECEIVERS.add(self.receiver)
        self.receiver.add_done_callback(RECEIVERS.discard)
        return writer

    async def _receive(self, reader: asyncio.StreamReader) -> None:
        with suppress(*FAILURES):
            while True:
                _xid, _zxid, error = struct.unpack_from(">iqi", await read_frame(reader))
                if not (reply := self.in_flight.popleft()).done():
                    reply.set_result(error)
        self.close()
        self.writer = None
        self.disconnections += 1
        while self.in_flight:
            if not (reply := self.in_flight.popleft()).done():
                reply.set_exception(EOFError("the connection is closed"))

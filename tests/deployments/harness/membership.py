"""Servers whose list of members changes, and clients that write meanwhile."""

import struct
import threading
import time
from collections.abc import Sequence

from harness.servers import Server
from harness.wire import OPEN, Closed, Session


def restart_with(server: Server, voters: Sequence[Server], observers: Sequence[Server] = (), settings: str = "") -> None:
    """Stops the server if it is running, edits its configuration, and starts it."""
    server.stop()
    kind = "peerType=observer\n" if server in observers else ""
    lines = [member.line(member in observers) for member in sorted([*voters, *observers], key=lambda member: member.id)]
    server.configure(f"tickTime=500\ninitLimit=10\nsyncLimit=5\n{settings}{kind}", lines)
    server.start()


class Writer(threading.Thread):
    """A client that creates one node after the other at one server, until it is stopped."""

    def __init__(self, server: Server) -> None:
        super().__init__(daemon=True)
        self.server, self.stops = server, False
        self.done: list[str] = []
        self.longest, self.last = 0.0, time.monotonic()
        server.sandbox.defer(self.stop)
        self.start()

    def run(self) -> None:
        session, number = None, 0
        while not self.stops:
            number += 1
            name = f"w-{self.server.id}-{number}"
            try:
                session = session or Session(self.server.address, timeout=5_000)
                if session.call("create", f"/{name}", b"", OPEN, 0).error == 0:
                    self.done.append(name)
                    self.longest, self.last = self.pause(), time.monotonic()
            except (OSError, Closed, struct.error):
                session = None
                time.sleep(0.02)

    def pause(self) -> float:
        """Returns the longest time without a write since `longest` was reset."""
        return max(self.longest, time.monotonic() - self.last)

    def stop(self) -> None:
        self.stops = True
        self.join()


def assert_has_nodes(server: Server, names: Sequence[str]) -> None:
    """Checks that the root has children with all these names."""
    session = Session(server.address)
    session.call("sync", "/")
    lost = sorted(set(names) - set(session.call("children", "/").body[0]))
    assert names, "no write was acknowledged"
    assert not lost, f"{server.name} is missing {len(lost)} of {len(names)} acknowledged writes, for example {lost[:5]}"


def assert_no_write_is_lost(writers: Sequence[Writer], server: Server) -> None:
    """Stops the writers, and checks that `server` has every acknowledged write."""
    for writer in writers:
        writer.stop()
    assert_has_nodes(server, [name for writer in writers for name in writer.done])

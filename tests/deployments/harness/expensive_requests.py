"""The most expensive requests that a client without credentials can send to servers with very many nodes, for `test_expensive_requests.py`.

Each kind is a function. It gets its own session and the number of its connection, prepares what it needs, and returns the requests
that are sent again and again.

The kinds in LARGEST fill a frame, or use up `Limits::request_work`. They keep a server busy for longer than all others.
"""

import struct
from collections.abc import Sequence
from typing import Any
from weakref import WeakKeyDictionary

from harness.wire import OPEN, OPERATIONS, SET_WATCHES, Operation, Session, Writer

# Below jute.maxbuffer, which counts the header too.
FRAME = (1 << 20) - 100
CLOSE = -11
# The numbers of operations in a large multi: sets, creates, and changes of quotas. The kinds in LARGEST go to the limit.
MOST = 3_300
MOST_CREATES = 3_000
MOST_QUOTAS = 2_200
LONG_ACL = [(1, "digest", f"{number}:x") for number in range(1_023)] + [(31, "world", "anyone")]
# The sessions from `more_sessions`.
COMPANIONS: WeakKeyDictionary[Session, list[Session]] = WeakKeyDictionary()


def request(name: str, *arguments: Any) -> bytes:
    number, write, _read = OPERATIONS[name]
    return struct.pack(">ii", 1, number) + write(*arguments)


def execute(session: Session, operations: Sequence[Operation]) -> None:
    """Executes a multi, and fails if it is refused."""
    reply = session.call("multi", operations)
    assert reply.error == 0 and reply.body[0][0][0] > 0, (operations[0][:2], reply.error or [r for r in reply.body[0] if r[1]][:1])


def accepted(session: Session, *multis: Sequence[Operation]) -> list[bytes]:
    """Returns the requests for these multis, after it has executed each once. A refused multi would cost the servers much less."""
    for operations in multis:
        execute(session, operations)
    return [request("multi", operations) for operations in multis]


def fill(session: Session, path: str, first: int, last: int, flags: int = 0) -> None:
    """Creates children of `path`."""
    for begin in range(first, last, MOST_CREATES):
        numbers = range(begin, min(begin + MOST_CREATES, last))
        execute(session, [("create", f"{path}/{number:010}", b"", OPEN, flags) for number in numbers])


def own(session: Session, number: int, data: bytes = b"") -> str:
    """Creates a node for this connection."""
    path = f"/own-{number}"
    session.call("create", path, data, OPEN, 0)
    return path


def deep(session: Session, number: int, depth: int) -> str:
    """Creates a node at this depth."""
    path = own(session, number)
    for begin in range(0, depth, 5):
        session.call("multi", [("create", path + "/d" * (begin + more + 1), b"", OPEN, 0) for more in range(5)])
    return path + "/d" * depth


def more_sessions(session: Session) -> list[Session]:
    """Opens five more sessions at the same server, which stay open as long as `session` does.

    With the default of `--connections`, each server then has as many as `maxClientCnxns` allows one host by default.
    """
    host, port = session.socket.getpeername()
    COMPANIONS[session] = [Session(f"{host}:{port}", timeout=40_000) for _ in range(5)]
    return COMPANIONS[session]


def nothing(_session: Session, _number: int) -> list[bytes]:
    return []


def quotas(session: Session, number: int) -> list[bytes]:
    top = f"/zookeeper/quota{['', '/wide', '/many'][number % 3]}"
    limits = top + "/zookeeper_limits"
    for path in (top, limits, top + "/zookeeper_stats"):
        session.call("create", path, b"", OPEN, 0)
    again = [("delete", limits, -1), ("create", limits, b"count=9000000,bytes=-1", OPEN, 0)] * (MOST_QUOTAS // 2)
    return accepted(session, again) + [request("get", top + "/zookeeper_stats", False)]


def creates(session: Session, number: int) -> list[bytes]:
    path = own(session, number)
    paths = [f"{path}/new-{child}" for child in range(MOST_CREATES)]
    return accepted(session, [("create", new, b"", OPEN, 0) for new in paths], [("delete", new, -1) for new in paths])


def sets(session: Session, number: int) -> list[bytes]:
    return accepted(session, [("set", own(session, number), b"x", -1)] * MOST)


def small_sets(session: Session, number: int) -> list[bytes]:
    return [request("set", own(session, number), b"x", -1)]


def small_multis(session: Session, number: int) -> list[bytes]:
    """Multis that are too small to count as expensive."""
    return accepted(session, [("set", own(session, number), b"x", -1)] * 20)


def set_others(_session: Session, number: int) -> list[bytes]:
    first = number * MOST
    return [request("multi", [("set", f"/wide/{child:010}", b"x", -1) for child in range(first, first + MOST)])]


def sequences(session: Session, number: int) -> list[bytes]:
    path = own(session, number)
    return accepted(session, [("create", f"{path}/s", b"", OPEN, 3)] * MOST_CREATES)


def fails_last(session: Session, number: int) -> list[bytes]:
    path = own(session, number)
    made = [("create", f"{path}/{child}", b"", OPEN, 0) for child in range(MOST_CREATES - 1)]
    return [request("multi", made + [("delete", "/not-there", -1)])]


def too_expensive(_session: Session, _number: int) -> list[bytes]:
    """A path that is refused without a look at the tree."""
    return [request("set", "/d" * 450_000, b"", -1)]


def checks(session: Session, number: int) -> list[bytes]:
    path = own(session, number)
    session.call("create", path + "/guarded", b"", LONG_ACL, 0)
    for credential in range(60):
        session.auth("digest", f"{credential}:x".encode())
    return [request("multi", [("check", path + "/guarded", -1)] * size) for size in (7, 20)]


def large_data(session: Session, number: int) -> list[bytes]:
    path = own(session, number)
    return [request("set", path, b"x" * (FRAME - 100), -1)]


def long_acls(session: Session, number: int) -> list[bytes]:
    path = own(session, number)
    other = [(31, "digest", f"{number}:x")] + LONG_ACL[1:]
    made = [("create", f"{path}/{child}", b"", LONG_ACL, 0) for child in range(25)]
    return [
        request("multi", made),
        request("set_acl", path + "/1", other, -1),
        request("get_acl", path + "/1"),
        request("multi", [("delete", f"{path}/{child}", -1) for child in range(25)]),
    ]


def depths(session: Session, number: int) -> list[bytes]:
    path = deep(session, number, 1_500)
    return accepted(session, [("set", path, b"x", -1)] * 5) + [request("exists", path, True)]


def lists(_session: Session, _number: int) -> list[bytes]:
    return [request("children", "/wide", False), request("children2", "/wide", True)]


def counts(_session: Session, _number: int) -> list[bytes]:
    return [request("descendants", "/")] * 10


def multi_reads(_session: Session, _number: int) -> list[bytes]:
    reads = [("children", f"/many/{child:010}", False) for child in range(16_000)]
    return [request("multi_read", reads), request("multi_read", [("children", "/wide", False)] * 16_000)]


def large_reads(session: Session, number: int) -> list[bytes]:
    path = own(session, number)
    session.call("set", path, b"x" * (FRAME - 100), -1)
    return [request("multi_read", [("get", path, False)] * 4), request("get", path, False)]


def ephemerals(session: Session, number: int) -> list[bytes]:
    fill(session, own(session, number), 0, 7_000, 1)
    return [request("ephemerals", "/")]


def set_watches(paths: list[str]) -> bytes:
    """Registers watches again, like a client that reconnects."""
    return struct.pack(">ii", SET_WATCHES, 101) + Writer().long(1 << 62).strings(paths).strings([]).strings([]).bytes()


def many_watches(_session: Session, _number: int) -> list[bytes]:
    return [set_watches([f"/wide/{child:010}" for child in range(FRAME // 20)])]


def short_watches(_session: Session, _number: int) -> list[bytes]:
    return [set_watches(["/"] * (FRAME // 5))]


def long_watches(_session: Session, number: int) -> list[bytes]:
    path = "/" + "w" * 900_000 + str(number)
    add = [request("add_watch", path + str(more), 1) for more in range(3)]
    return add + [request("remove_watches", path + str(more), 3) for more in range(3)]


def deep_watches(_session: Session, number: int) -> list[bytes]:
    path = "/w" * 450_000 + str(number)
    return [request("add_watch", path, 1), request("exists", path, True), request("remove_watches", path, 3)]


def events(session: Session, number: int) -> list[bytes]:
    """All clients watch everything, and a few change much."""
    session.call("add_watch", "/", 1)
    return [] if number % 10 else sets(session, number)


def smaller_events(session: Session, number: int) -> list[bytes]:
    """The same with multis of which several are in flight at once."""
    session.call("add_watch", "/", 1)
    return [] if number % 10 else [request("multi", [("set", own(session, number), b"x", -1)] * 200)]


def events_at_one_server(session: Session, number: int) -> list[bytes]:
    """Only the clients of the first server watch, so the other two execute the writes of their clients much faster."""
    paths = ["/own-0", "/own-1"]
    if number % 3:
        own(session, number % 2)
        return [request("multi", [("set", path, b"x", -1) for path in paths])]
    # Neighbours watch different nodes, so that they cannot share a list of events.
    for index, watcher in enumerate([session, *more_sessions(session)]):
        watcher.call("add_watch", paths[index % 2], 1)
    return []


def watched_ancestors(session: Session, number: int) -> list[bytes]:
    """Each ancestor of a node with a very long path has a recursive watch."""
    if number % 10:
        return []
    path = own(session, number)
    for _ in range(250):
        path += "/" + "a" * 800
        assert session.call("create", path, b"", OPEN, 0).error == 0
        session.call("add_watch", path, 1)
    return [request("set", path, b"x", -1)]


def crowd(session: Session, number: int) -> list[bytes]:
    """Many clients watch everything, and never read. The servers disconnect most of them."""
    for watcher in more_sessions(session):
        watcher.call("add_watch", "/", 1)
    return [] if number % 10 else sets(session, number)


def crowd_on_nodes(session: Session, number: int) -> list[bytes]:
    """Many clients have a watch on each node that one multi changes."""
    watches = set_watches([f"/wide/{child:010}" for child in range(MOST)])
    for watcher in more_sessions(session):
        watcher.send(watches)
        watcher.receive()
    return [] if number else set_others(session, number)


def hidden_events(session: Session, number: int) -> list[bytes]:
    """No client may read what changes. The server must check that for each change and each client."""
    session.call("add_watch", "/", 1)
    if number % 10:
        for credential in range(60):
            session.auth("digest", f"{credential}:{number}".encode())
        return []
    path = own(session, number)
    session.call("create", path + "/hidden", b"", [(1, *entry[1:]) for entry in LONG_ACL[:-1]] + [(30, "world", "anyone")], 0)
    return [request("multi", [("set", path + "/hidden", b"", -1)] * 400)]


def hidden_by_turns(session: Session, number: int) -> list[bytes]:
    """The same with long identities that differ only at their ends, and with another ACL for each change."""
    user = "u" * 990
    session.call("add_watch", "/", 1)
    if number % 10:
        for credential in range(60):
            session.auth("digest", f"{user}:{credential}".encode())
        return []
    paths = [f"{own(session, number)}/turn-{turn}" for turn in range(200)]
    for turn, path in enumerate(paths):
        readers = [(1, "digest", f"{user}:{turn:014}{entry:014}") for entry in range(14)]
        session.call("create", path, b"", readers + [(30, "world", "anyone")], 0)
    return [request("multi", [("set", path, b"", -1) for path in paths] * 15)]


def hidden_deletes(session: Session, number: int) -> list[bytes]:
    """Deleting a node needs no check of its own ACL, but reporting the deletion does."""
    session.call("add_watch", "/", 1)
    if number % 10:
        return []
    networks = [(1, "ip", f"10.{entry // 256}.{entry % 256}.0/24") for entry in range(1_024)]
    paths = [f"/wide/networks-{number}-{child}" for child in range(1_000)]
    for first in range(0, len(paths), 25):
        session.call("multi", [("create", path, b"", networks, 0) for path in paths[first : first + 25]])
    return [request("multi", [("delete", path, -1) for path in paths])]


def long_names(session: Session, number: int) -> list[bytes]:
    if number == 0:
        session.call("create", "/names", b"", OPEN, 0)
        for child in range(200):
            session.call("create", f"/names/{'n' * 500_000}{child}", b"", OPEN, 0)
    return [] if number % 10 else [request("children", "/names", False)]


def long_ephemerals(session: Session, number: int) -> list[bytes]:
    """The name of the parent is stored once, but is part of the path of each child."""
    parent = own(session, number) + "/" + "p" * 100_000
    session.call("create", parent, b"", OPEN, 0)
    for child in range(100):
        session.call("create", f"{parent}/{child}", b"", OPEN, 1)
    return [request("ephemerals", "/other")]


def long_networks(session: Session, number: int) -> list[bytes]:
    """Tries to make each check of an ACL parse a megabyte."""
    path = own(session, number) + "/network"
    session.call("create", path, b"", [(31, "ip", "0.0.0.0/" + "0" * 900_000)], 0)
    return [request("multi_read", [("get", path, False)] * 5_000)]


def closings(session: Session, number: int) -> list[bytes]:
    """A few clients close sessions with a million ephemerals together, and all others watch the deletions."""
    return close_with(333_000 if number % 10 == 0 else 0, session, number)


def one_closing(session: Session, number: int) -> list[bytes]:
    """The same with one session that has all of them."""
    return close_with(1_000_000 if number == 0 else 0, session, number)


def close_with(ephemerals: int, session: Session, number: int) -> list[bytes]:
    if not ephemerals:
        session.call("add_watch", "/", 1)
        return []
    # An own path, because other kinds leave children in theirs.
    path = f"/end-{number}-{ephemerals}"
    session.call("create", path, b"", OPEN, 0)
    fill(session, path, 0, ephemerals, 1)
    return [struct.pack(">ii", 1, CLOSE)]


def containers(session: Session, number: int) -> list[bytes]:
    path = own(session, number)
    made = [("create_ttl", f"{path}/t", b"", OPEN, 6, 1)] * MOST_CREATES
    boxes = [
        operation
        for child in range(MOST // 4)
        for operation in [
            ("create_container", f"{path}/c{child}", b"", OPEN, 4),
            ("create", f"{path}/c{child}/x", b"", OPEN, 0),
            ("delete", f"{path}/c{child}/x", -1),
        ]
    ]
    return accepted(session, made) + [request("multi", boxes)]


def credentials(_session: Session, number: int) -> list[bytes]:
    """Most clients send the longest credentials that a server hashes. The others send a full frame."""
    text = b"x:".ljust(4_096 if number % 10 else FRAME - 100, b"y")
    return [struct.pack(">ii", -4, 100) + Writer().int(0).string("digest").buffer(text).bytes()]


def most_that_fit(operation: Operation) -> int:
    """Returns how many operations of this size fit into a frame."""
    empty = len(request("multi", []))
    return (FRAME - empty) // (len(request("multi", [operation])) - empty)


def seven_deep(session: Session, number: int) -> str:
    """Creates a node whose children have paths of eight elements."""
    path = own(session, number)
    for _ in range(6):
        path += "/e"
        session.call("create", path, b"", OPEN, 0)
    return path


def largest_creates(session: Session, number: int) -> list[bytes]:
    parent = seven_deep(session, number)
    paths = [f"{parent}/{child:05}" for child in range(most_that_fit(("create", f"{parent}/00000", b"", OPEN, 0)))]
    return accepted(session, [("create", new, b"", OPEN, 0) for new in paths], [("delete", new, -1) for new in paths])


def largest_sets(session: Session, number: int) -> list[bytes]:
    operation = ("set", seven_deep(session, number), b"x", -1)
    return accepted(session, [operation] * most_that_fit(operation))


def largest_events(session: Session, number: int) -> list[bytes]:
    requests = [] if number % 10 else largest_sets(session, number)
    # The watch comes last: this client reads no events while the others prepare, and may be disconnected for that.
    session.call("add_watch", "/", 1)
    return requests


def largest_depths(session: Session, number: int) -> list[bytes]:
    """The first multi almost uses up the work of a request. The second is refused after it has used it up."""
    operation = ("set", deep(session, number, 1_500), b"x", -1)
    return accepted(session, [operation] * 195) + [request("multi", [operation] * 300)]


def largest_checks(session: Session, number: int) -> list[bytes]:
    checks(session, number)
    return [request("multi", [("check", own(session, number) + "/guarded", -1)] * 3_000)]


def largest_lists(session: Session, number: int) -> list[bytes]:
    """A few clients list the most ephemerals that a server lists."""
    if number % 10:
        return []
    path = f"/listed-{number}"
    session.call("create", path, b"", OPEN, 0)
    fill(session, path, 0, 260_000, 1)
    return [request("ephemerals", "/")]


LARGEST = [largest_creates, largest_sets, largest_events, largest_depths, largest_checks, largest_lists]
# A run without `--long` leaves these out, because each takes many seconds with a debug build.
SLOW = [
    depths, ephemerals, hidden_by_turns, hidden_deletes, long_names, long_ephemerals, closings, one_closing, containers,
    watched_ancestors, largest_creates, largest_events, largest_depths, largest_lists,
]  # fmt: skip
KINDS = [
    nothing, quotas, creates, sets, small_sets, small_multis, set_others, sequences, fails_last, too_expensive, checks, large_data,
    long_acls, depths, lists, counts, multi_reads, large_reads, ephemerals, many_watches, short_watches, long_watches, deep_watches,
    events, hidden_events, hidden_by_turns, hidden_deletes, long_names, long_ephemerals, long_networks, closings, one_closing,
    containers, credentials, smaller_events, events_at_one_server, watched_ancestors, crowd, crowd_on_nodes, *LARGEST,
]  # fmt: skip

"""Fills a ZooKeeper with nodes and sessions of all kinds, and compares them with those that quorate has taken over."""

import random
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from harness.java import start_zookeeper
from harness.servers import Server
from harness.wire import Operation, Reply, Session

SUPER = b"super:of all"
SUPER_DIGEST = "super:SArv3/8cjBNPHa1FehEEr+bXT/c="
ANYONE, READERS = (31, "world", "anyone"), (1, "world", "anyone")
ACLS = [[ANYONE]] * 8 + [[(31, "digest", f"user{n}:gIYuqrqWj3Tpjfw0ZV8q/aCZ0Po="), READERS] for n in range(5)]
# Clients see the configuration of the ensemble, and not what was imported.
NOT_COMPARED = {"/zookeeper/config"}
# No container is deleted between two comparisons.
KEEP_CONTAINERS = "znode.container.checkIntervalMs=86400000"
# For both systems.
SETTINGS = f"""tickTime=2000
initLimit=10
syncLimit=5
maxClientCnxns=0
maxSessionTimeout=600000
admin.enableServer=false
extendedTypesEnabled=true
DigestAuthenticationProvider.superDigest={SUPER_DIGEST}
{KEEP_CONTAINERS}
"""


def start_source(server: Server, snapshots: int, *flags: str) -> None:
    """Starts a ZooKeeper that takes a snapshot about every `snapshots` transactions."""
    start_zookeeper(server, f"-Dzookeeper.snapCount={snapshots}", "-Dzookeeper.preAllocSize=64", f"-D{KEEP_CONTAINERS}", *flags)


class Writer:
    """Draws writes of all kinds for one session, below a node of its own and below shared ones."""

    def __init__(self, number: int, seed: int) -> None:
        self.dice, self.top = random.Random(f"{seed}-{number}"), f"/{number}"
        self.nodes: list[str] = []

    def create(self) -> Operation:
        dice = self.dice
        parent = dice.choice(self.nodes[-200:]) if self.nodes and dice.random() < 0.7 else dice.choice([self.top, "/shared"])
        path = f"{parent}/n{len(self.nodes)}"
        data = dice.choice([None, b"", dice.randbytes(dice.randrange(100))])
        kind, acl = dice.random(), dice.choice(ACLS)
        if kind < 0.1:
            return "create", path, data, acl, dice.choice([1, 3])
        if kind < 0.15:
            return "create_ttl", path, data, acl, 5, dice.randrange(10**9, 10**11)
        if kind < 0.2:
            return "create", path + "-", data, acl, 2
        self.nodes.append(path)
        if kind < 0.25:
            return "create_container", path, data, acl, 4
        return "create2", path, data, acl, 0

    def write(self) -> Operation:
        dice, kind = self.dice, self.dice.random()
        if kind < 0.7 or len(self.nodes) < 10:
            return self.create()
        path = dice.choice(self.nodes)
        if kind < 0.85:
            return "set", path, dice.randbytes(dice.randrange(50)), -1
        if kind < 0.9:
            return "set_acl", path, dice.choice(ACLS), -1
        if kind < 0.95:
            return "delete", path, -1
        return "multi", [self.create(), ("set", path, b"multi", -1), ("check", path, -1)][:: dice.choice([1, -1])]

    def run(self, address: str, count: int, sessions: list[Session]) -> None:
        session = Session(address, timeout=600_000)
        session.auth("digest", SUPER)
        session.call("create", self.top, b"", [ANYONE], 0)
        session.pipeline(self.write() for _ in range(count))
        if self.dice.random() < 0.3:
            session.call("close")
        else:
            sessions.append(session)


def dump(address: str) -> dict[str, Any]:
    """Returns what clients see of each node: data, Stat, ACL and children."""
    session = Session(address)
    session.auth("digest", SUPER)
    found, level = {}, ["/"]
    while level:
        below = []
        requests = [(name, path) for path in level for name in ("children2", "get", "get_acl")]
        replies = iter(session.pipeline(requests))
        for path in level:
            children, data, acl = next(replies), next(replies), next(replies)
            assert not (children.error or data.error or acl.error), (path, children, data, acl)
            found[path] = (data.body, acl.body[0], children.body[0])
            below += [f"{path.rstrip('/')}/{name}" for name in children.body[0]]
        level = below
    session.call("close")
    return found


def fill(address: str, count: int, seed: int) -> list[Session]:
    """Writes from several sessions at once. Returns the sessions that are still open."""
    first = Session(address, timeout=600_000)
    first.call("create", "/shared", b"", [ANYONE], 0)
    first.call("create", "/zookeeper/quota/shared", b"", [ANYONE], 0)
    for name, text in (("limits", b"count=1000000,bytes=-1"), ("stats", b"count=0,bytes=0")):
        first.call("create", f"/zookeeper/quota/shared/zookeeper_{name}", text, [ANYONE], 0)
    sessions, writers = [first], [Writer(number, seed) for number in range(8)]
    with ThreadPoolExecutor(len(writers)) as threads:
        list(threads.map(lambda writer: writer.run(address, count // 8, sessions), writers))
    return sessions


def resume_all(address: str, sessions: list[Session], ephemerals: dict[int, Reply]) -> Session:
    """Checks that all sessions continue with their ephemeral nodes. Returns the connection of the last one."""
    for session in sessions:
        last = ephemerals[session.id].zxid
        again = Session(address, session.timeout, (session.id, session.password), last)
        assert again.id == session.id, f"session {session.id:#x} was lost"
        assert again.call("ephemerals", "/").body == ephemerals[session.id].body, "its ephemeral nodes differ"
    return again


def assert_same_nodes(before: dict[str, Any], after: dict[str, Any]) -> None:
    """Checks that all nodes are the same."""
    different = [path for path in {**before, **after} if before.get(path) != after.get(path) and path not in NOT_COMPARED]
    for path in different[:10]:
        print(f"{path}:\n  ZooKeeper {before.get(path)}\n  quorate   {after.get(path)}")
    assert not different, f"{len(different)} nodes differ"

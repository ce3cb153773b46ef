#!/usr/bin/env python3
"""Moves the data and the clients of a ZooKeeper server to quorate, and compares everything that clients can see.

    python3 tests/system/test_import.py [--program target/debug/quorate] [--nodes 100000] [--seed 1]

Needs Java, Debian's package `zookeeper` (or CLASSPATH set to a ZooKeeper with its dependencies), and kazoo. Exits with 0 if all checks pass.

A standalone ZooKeeper gets nodes of all kinds from several sessions at once, while it writes snapshots. Then it is killed. `quorate import`
converts its directory, and a `quorate server` takes over its port. The checks:

* every node has the same data, ACL and Stat, and every parent the same children;
* all sessions continue with their passwords and ephemeral nodes, and kazoo's client keeps its lock;
* the next sequential node has the next number.

With --fixture DIR, the script only writes two small directories of ZooKeeper, and beside each a list of what clients see. The second one has
the format of version 3.5.
"""

import argparse
import collections
import logging
import os
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import zlib

from harness import wire
from kazoo.client import KazooClient
from harness.wire import OPERATIONS, Session

# Hides the errors that the change of servers causes.
logging.getLogger("kazoo").addHandler(logging.NullHandler())
logging.getLogger("kazoo").propagate = False

SUPER = b"super:of all"
SUPER_DIGEST = "super:SArv3/8cjBNPHa1FehEEr+bXT/c="
ANYONE, READERS = (31, "world", "anyone"), (1, "world", "anyone")
ACLS = [[ANYONE]] * 8 + [[(31, "digest", f"user{n}:gIYuqrqWj3Tpjfw0ZV8q/aCZ0Po="), READERS] for n in range(5)]
# Clients see the configuration of the ensemble, and not what was imported.
NOT_COMPARED = {"/zookeeper/config"}
WINDOW = 500


def check(condition, *what):
    if not condition:
        raise AssertionError(*what)


def pipeline(session, requests):
    """Sends many requests without waiting for each answer. Returns the answers."""
    replies, waiting = [], collections.deque()

    def take():
        xid, read = waiting.popleft()
        replies.append(session._answer(xid, read))

    for name, *arguments in requests:
        number, write, read = OPERATIONS[name]
        session.xid += 1
        session.send(wire.struct.pack(">ii", session.xid, number) + write(*arguments))
        waiting.append((session.xid, read))
        if len(waiting) >= WINDOW:
            take()
    while waiting:
        take()
    return replies


class Writer:
    """Draws writes of all kinds for one session, below a node of its own and below shared ones."""

    def __init__(self, number, seed):
        self.dice, self.top, self.nodes = random.Random(f"{seed}-{number}"), f"/{number}", []

    def create(self):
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

    def write(self):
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

    def run(self, address, count, sessions):
        session = Session(address, timeout=600_000)
        session.auth("digest", SUPER)
        session.call("create", self.top, b"", [ANYONE], 0)
        pipeline(session, (self.write() for _ in range(count)))
        if self.dice.random() < 0.3:
            session.call("close")
        else:
            sessions.append(session)


def dump(address):
    """Returns what clients see of each node: data, Stat, ACL and children."""
    session = Session(address)
    session.auth("digest", SUPER)
    found, level = {}, ["/"]
    while level:
        below = []
        requests = [(name, path) for path in level for name in ("children2", "get", "get_acl")]
        replies = iter(pipeline(session, requests))
        for path in level:
            children, data, acl = next(replies), next(replies), next(replies)
            check(not (children.error or data.error or acl.error), path, children, data, acl)
            found[path] = (data.body, acl.body[0], children.body[0])
            below += [f"{path.rstrip('/')}/{name}" for name in children.body[0]]
        level = below
    session.call("close")
    return found


def start(command, log, address):
    server = subprocess.Popen(command, stdout=log, stderr=log)
    for _ in range(600):
        try:
            Session(address).call("close")
            return server
        except (OSError, wire.Closed):
            check(server.poll() is None, f"{command[0]} has ended; see {log.name}")
            threading.Event().wait(0.1)
    raise AssertionError(f"{command[0]} did not start; see {log.name}")


def start_zookeeper(directory, address, snapshots, ensemble="", **more):
    """Starts a server that takes a snapshot about every `snapshots` transactions. It is standalone without the lines of an `ensemble`."""
    config = os.path.join(directory, "zookeeper.cfg")
    with open(config, "w") as file:
        file.write(f"tickTime=2000\ndataDir={directory}/zookeeper\nclientPort={address.rpartition(':')[2]}\n")
        file.write("maxClientCnxns=0\nmaxSessionTimeout=600000\nadmin.enableServer=false\n" + ensemble)
    classpath = os.environ.get("CLASSPATH", "/etc/zookeeper/conf:/usr/share/java/zookeeper.jar")
    settings = {
        "extendedTypesEnabled": "true", "snapCount": snapshots, "preAllocSize": 64,
        "DigestAuthenticationProvider.superDigest": SUPER_DIGEST, **more,
    }  # fmt: skip
    options = [f"-Dzookeeper.{name}={value}" for name, value in settings.items()]
    # No container is deleted between the two comparisons.
    options.append("-Dznode.container.checkIntervalMs=86400000")
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    with open(os.path.join(directory, "zookeeper.log"), "w") as log:
        return start(["java", "-Xmx1g", "-cp", classpath, *options, main, config], log, address)


def fill(address, count, seed):
    """Writes from several sessions at once. Returns the sessions that are still open."""
    first = Session(address, timeout=600_000)
    first.call("create", "/shared", b"", [ANYONE], 0)
    first.call("create", "/zookeeper/quota/shared", b"", [ANYONE], 0)
    for name, text in (("limits", b"count=1000000,bytes=-1"), ("stats", b"count=0,bytes=0")):
        first.call("create", f"/zookeeper/quota/shared/zookeeper_{name}", text, [ANYONE], 0)
    sessions, writers = [first], [Writer(number, seed) for number in range(8)]
    threads = [threading.Thread(target=one.run, args=(address, count // 8, sessions)) for one in writers]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    return sessions


def write_fixture(directory, count, seed, **more):
    """Writes a small directory of ZooKeeper, and lists of its nodes and sessions."""
    shutil.rmtree(directory, ignore_errors=True)
    os.makedirs(directory)
    address = "127.0.0.1:" + free_port()
    server = start_zookeeper(directory, address, count // 3, **more)
    sessions = fill(address, count, seed)
    with open(os.path.join(directory, "nodes"), "w") as file:
        for path, ((data, stat), acl, _) in sorted(dump(address).items()):
            data = "-" if data is None else f"{zlib.crc32(data):08x}"
            print(path, data, *stat, *(f"{bits}:{scheme}:{name}" for bits, scheme, name in acl), file=file)
    with open(os.path.join(directory, "sessions"), "w") as file:
        for session in sorted(sessions, key=lambda one: one.id):
            print(session.id, session.timeout, session.password.hex(), file=file)
    server.kill()
    server.wait()
    os.remove(os.path.join(directory, "zookeeper.cfg"))
    os.remove(os.path.join(directory, "zookeeper.log"))
    logs = os.path.join(directory, "zookeeper", "version-2")
    for name in os.listdir(logs):
        # The zeros that ZooKeeper reserves take much space.
        with open(os.path.join(logs, name), "r+b") as file:
            file.truncate(len(file.read().rstrip(b"\0")))


def move(options, directory, address):
    """Fills a ZooKeeper, replaces it by quorate, and compares them."""
    server = start_zookeeper(directory, address, options.nodes // 8)
    sessions = fill(address, options.nodes, options.seed)
    kazoo = KazooClient(address, timeout=60)
    kazoo.start()
    lock = kazoo.Lock("/lock")
    lock.acquire()
    holder, session_id = lock.node, kazoo.client_id[0]
    before = dump(address)
    ephemerals = {session.id: session.call("ephemerals", "/") for session in sessions}
    server.kill()
    server.wait()
    print(f"ZooKeeper has {len(before)} nodes and {len(sessions) + 1} sessions")

    config = os.path.join(directory, "zookeeper.cfg")
    with open(config, "a") as file:
        file.write(f"DigestAuthenticationProvider.superDigest={SUPER_DIGEST}\nznode.container.checkIntervalMs=86400000\n")
    begin = time.monotonic()
    subprocess.run([options.program, "import", config], check=True)
    print(f"imported in {time.monotonic() - begin:.1f} s")
    with open(os.path.join(directory, "quorate.log"), "w") as log:
        server = start([options.program, "server", config], log, address)
    try:
        compare(before, dump(address))
        again = resume(address, sessions, ephemerals)
        seen = ephemerals[again.id].zxid + 10**9
        refused = Session(address, again.timeout, (again.id, again.password), seen)
        check(refused.id == 0, "a client that has seen more than the data has must notice that")
        kazoo.retry(kazoo.exists, "/")
        check(kazoo.client_id[0] == session_id and lock.is_acquired and holder in kazoo.get_children("/lock"))
        (_, stat), _, _ = before["/shared"]
        name = again.call("create", "/shared/next-", b"", [ANYONE], 2).body[0]
        check(name == f"/shared/next-{(stat.cversion + stat.children) // 2:010}", name)
        lock.release()
        kazoo.stop()
    finally:
        server.kill()
        server.wait()
    print("everything is the same")


def resume(address, sessions, ephemerals):
    """Checks that all sessions continue with their ephemeral nodes. Returns the connection of the last one."""
    for session in sessions:
        last = ephemerals[session.id].zxid
        again = Session(address, session.timeout, (session.id, session.password), last)
        check(again.id == session.id, f"session {session.id:#x} was lost")
        check(again.call("ephemerals", "/").body == ephemerals[session.id].body, "its ephemeral nodes differ")
    return again


def compare(before, after):
    """Checks that all nodes are the same."""
    different = [path for path in {**before, **after} if before.get(path) != after.get(path) and path not in NOT_COMPARED]
    for path in different[:10]:
        print(f"{path}:\n  ZooKeeper {before.get(path)}\n  quorate   {after.get(path)}")
    check(not different, f"{len(different)} nodes differ")


def free_port():
    with wire.socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        return str(free.getsockname()[1])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default="target/debug/quorate")
    parser.add_argument("--nodes", type=int, default=100_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--fixture", metavar="DIR")
    options = parser.parse_args()
    if options.fixture:
        write_fixture(os.path.join(options.fixture, "3.8"), 480, options.seed)
        old = {"digest.enabled": "false", "closeSessionTxn.enabled": "false"}
        return write_fixture(os.path.join(options.fixture, "3.5"), 160, options.seed, **old)
    directory = tempfile.mkdtemp(prefix="quorate-import-")
    try:
        move(options, directory, "127.0.0.1:" + free_port())
    finally:
        shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())

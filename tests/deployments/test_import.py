"""`quorate import` converts the directory of a killed ZooKeeper, and a server of quorate takes over its port and its clients."""

import shutil
import time
import zlib
from pathlib import Path

import pytest
from harness.java import needs_zookeeper
from harness.kazoo_clients import Client
from harness.migration import SETTINGS, assert_same_nodes, dump, fill, resume_all, start_source
from harness.sandbox import run
from harness.servers import Server
from harness.wire import OPEN, Session


def zookeeper(sandbox, snapshots, *flags):
    needs_zookeeper()
    server = Server(sandbox)
    server.configure(SETTINGS)
    start_source(server, snapshots, *flags)
    server.until_serving()
    return server


def test_nodes_sessions_a_lock_and_sequence_numbers_survive(sandbox, size):
    count = size("nodes", 20_000, long=100_000)
    server = zookeeper(sandbox, count // 8)
    sessions = fill(server.address, count, size("seed", 1))
    kazoo = Client(sandbox, server.address, timeout=60)
    lock = kazoo.Lock("/lock")
    lock.acquire()
    holder, session_id = lock.node, kazoo.client_id[0]
    before = dump(server.address)
    ephemerals = {session.id: session.call("ephemerals", "/") for session in sessions}
    server.kill()

    began = time.monotonic()
    run(sandbox.program("quorate"), "import", server.config)
    print(f"imported {len(before)} nodes and {len(sessions) + 1} sessions in {time.monotonic() - began:.1f} s")
    server.start()
    server.until_serving()

    assert_same_nodes(before, dump(server.address))
    again = resume_all(server.address, sessions, ephemerals)
    ahead = Session(server.address, again.timeout, (again.id, again.password), ephemerals[again.id].zxid + 10**9)
    assert ahead.id == 0, "a client that has seen more than the data has must notice that"
    kazoo.retry(kazoo.exists, "/")
    assert kazoo.client_id[0] == session_id and lock.is_acquired and holder in kazoo.get_children("/lock")
    (_, stat), _, _ = before["/shared"]
    assert again.call("create", "/shared/next-", b"", OPEN, 2).body[0] == f"/shared/next-{(stat.cversion + stat.children) // 2:010}"
    lock.release()


@pytest.mark.long
@pytest.mark.parametrize(
    ("version", "count", "flags"),
    [("3.8", 480, []), ("3.5", 160, ["-Dzookeeper.digest.enabled=false", "-Dzookeeper.closeSessionTxn.enabled=false"])],
    ids=["3.8", "3.5"],
)
def test_write_fixture(sandbox, pytestconfig, size, version, count, flags):
    """Writes a small directory of ZooKeeper in this version's format into `--output`, with lists of its nodes and sessions."""
    server = zookeeper(sandbox, count // 3, *flags)
    sessions = fill(server.address, count, size("seed", 1))
    nodes = dump(server.address)
    server.kill()

    folder = Path(pytestconfig.option.output or "output", version)
    shutil.rmtree(folder, ignore_errors=True)
    for file in shutil.copytree(server.data / "version-2", folder / "zookeeper/version-2").iterdir():
        # The zeros that ZooKeeper reserves take much space.
        file.write_bytes(file.read_bytes().rstrip(b"\0"))
    with (folder / "nodes").open("w") as file:
        for path, ((data, stat), acl, _) in sorted(nodes.items()):
            checksum = "-" if data is None else f"{zlib.crc32(data):08x}"
            print(path, checksum, *stat, *(f"{bits}:{scheme}:{name}" for bits, scheme, name in acl), file=file)
    with (folder / "sessions").open("w") as file:
        for session in sorted(sessions, key=lambda one: one.id):
            print(session.id, session.timeout, session.password.hex(), file=file)

"""Writes the fixtures of a release with that release's program. The tests of every later release open them.

    .ci/pytest tests/deployments/test_release_fixtures.py --long --output tests/releases/fixtures/COMMIT

* `standalone/`: the snapshots (`data`) and the log (`log`) of a server that was killed.
* `ensemble/`: three servers that were killed. `stale` led the first epoch, and has an entry that was never committed. `leader` led the
  second epoch, has no snapshot, and has one entry that `follower` lacks.
* `backup` and `dump.jsonl`: copies of the standalone server's data, if the release has these commands.

Each `nodes.txt` lists what clients saw, and each `session.txt` has the id and the password of an open session.
"""

import os
import shutil
import signal
import struct
import subprocess
from pathlib import Path

import pytest
from harness.sandbox import until
from harness.servers import Server, Servers
from harness.wire import OPEN, OPERATIONS, Session

HOUR = 60 * 60 * 1000
SETTINGS = f"tickTime=500\nsyncLimit=120\ninitLimit=120\nmaxSessionTimeout={HOUR}\nextendedTypesEnabled=true\npreAllocSize=1\n"
OFTEN, NEVER = "snapCount=16\n", "snapCount=100000\n"
CREDENTIALS = "owner:secret"
EPHEMERAL, SEQUENTIAL, CONTAINER, TTL = 1, 2, 4, 5
NO_NODE, BAD_VERSION, NODE_EXISTS, QUOTA_EXCEEDED = -101, -103, -110, -125


def connect(server):
    until("a server serves", server.mode)
    session = Session(server.address, timeout=HOUR)
    session.auth("digest", CREDENTIALS.encode())
    return session


def call(session, *request, error=0):
    reply = session.call(*request)
    assert reply.error == error, f"{request[:2]}: {reply}"
    return reply.body


def send(session, *requests):
    """Sends requests at once, and does not wait for the answers."""
    frames = [struct.pack(">ii", 0, OPERATIONS[name][0]) + OPERATIONS[name][1](*arguments) for name, *arguments in requests]
    session.socket.sendall(b"".join(struct.pack(">i", len(frame)) + frame for frame in frames))


def write_nodes(session, server, top):
    """Writes every kind of node below `top`, with every kind of transaction."""

    def create(path, data=b"", acl=OPEN, flags=0, error=0):
        call(session, "create_container" if flags == CONTAINER else "create", top + path, data, acl, flags, error=error)

    create("")
    create("/no-data", None)
    create("/grüße", bytes(range(256)))
    create("/private", b"x", [(31, "auth", ""), (1, "ip", "10.0.0.0/8")])
    create("/changed", b"first")
    call(session, "set", f"{top}/changed", b"second", 0)
    call(session, "set_acl", f"{top}/changed", [(3, "world", "anyone"), (31, "auth", "")], 0)
    call(session, "create_ttl", f"{top}/ttl", b"", OPEN, TTL, 30 * 365 * 24 * HOUR)
    create("/ephemeral", b"mine", flags=EPHEMERAL)
    create("/queue")
    for _ in range(4):
        create("/queue/item-", flags=SEQUENTIAL)
    call(session, "delete", f"{top}/queue/item-0000000001", -1)

    # Containers that were empty for a moment: within a multi, and between two transactions.
    for name in ("in-multi", "in-between"):
        create(f"/{name}", flags=CONTAINER)
        create(f"/{name}/old")
    call(session, "multi", [("delete", f"{top}/in-multi/old", -1), ("create", f"{top}/in-multi/new", b"", OPEN, 0)])
    send(session, ("delete", f"{top}/in-between/old", -1), ("create", f"{top}/in-between/new", b"", OPEN, 0))
    assert [session.receive()[12:16] for _ in range(2)] == [bytes(4)] * 2, "the container was removed too early; try again"

    other = connect(server)
    call(other, "create", f"{top}/of-closed-session", b"", OPEN, EPHEMERAL)
    call(other, "close")

    create("/limited")
    quota = f"/zookeeper/quota{top}"
    for path, data in (("", b""), ("/limited", b""), ("/limited/zookeeper_limits", b"countHardLimit=2"), ("/limited/zookeeper_stats", b"")):
        call(session, "create", quota + path, data, OPEN, 0)
    create("/limited/last", b"abc")

    create("/limited/refused", error=QUOTA_EXCEEDED)
    create("/changed", error=NODE_EXISTS)
    create("/missing/child", error=NO_NODE)
    call(session, "set", f"{top}/changed", b"", 7, error=BAD_VERSION)


def describe(data):
    if data is None:
        return "none"
    checksum = 0
    for byte in data:
        checksum = (checksum * 31 + byte) % 2**32
    return f"{len(data)}/{checksum:x}"


def list_nodes(session, path="/"):
    """Yields a line for each node, as `tests/releases/listing.rs` does."""
    if path in ("/tails", "/zookeeper/config"):
        return
    data, stat = call(session, "get", path)
    acl = ",".join(f"{scheme}:{name}:{permissions}" for permissions, scheme, name in call(session, "get_acl", path)[0])
    yield (
        f"{path} data {describe(data)} acl {acl} versions {stat.version} {stat.cversion} {stat.aversion} "
        f"zxids {stat.czxid:x} {stat.mzxid:x} {stat.pzxid:x} times {stat.ctime} {stat.mtime} owner {stat.owner:x}\n"
    )
    for name in call(session, "children", path)[0]:
        yield from list_nodes(session, f"{path.rstrip('/')}/{name}")


def save_listing(session, out):
    out.mkdir(parents=True)
    (out / "nodes.txt").write_text("".join(list_nodes(session)), encoding="utf-8")
    (out / "session.txt").write_text(f"{session.id:x} {session.password.hex()}\n")


def save_files(directory, out):
    shutil.copytree(Path(directory, "quorate"), out, ignore=shutil.ignore_patterns("lock", "reserve"), copy_function=shutil.copyfile)


def newest_snapshot(server):
    return max((int(file.name[9:25], 16) for file in Path(server.data, "quorate").glob("snapshot-*")), default=0)


def write_until_snapshot(session, server):
    """Writes until `server` has a snapshot of everything that was written before the call."""
    goal = session.call("sync", "/").zxid

    def has_snapshot():
        call(session, "set", "/", b"", -1)
        return newest_snapshot(server) > goal

    until("there is a snapshot", has_snapshot)


def leave_tail(leader, followers, session, path):
    """Lets only the leader log the creation of a node, and kills the servers."""
    for follower in followers:
        follower.process.send_signal(signal.SIGSTOP)
        os.waitpid(follower.process.pid, os.WUNTRACED)
    send(session, ("create", path, b"", OPEN, 0))
    until("the leader has logged", lambda: any(path.encode() in log.read_bytes() for log in Path(leader.data, "quorate").glob("log-*")))
    for server in (leader, *followers):
        server.kill()


def write_standalone(program, server, out):
    log = os.path.join(server.home, "transactions")
    server.configure(f"{SETTINGS}{OFTEN}dataLogDir={log}\n")
    server.start()
    session = connect(server)
    write_nodes(session, server, "/in-snapshot")
    call(session, "create", "/long", b"0123456789" * 7_000, OPEN, 0)
    write_until_snapshot(session, server)
    server.kill()
    server.configure(f"{SETTINGS}{NEVER}dataLogDir={log}\n")
    server.start()
    session = connect(server)
    write_nodes(session, server, "/in-log")
    save_listing(session, out / "standalone")
    if subprocess.run([program, "help", "backup"], capture_output=True, check=False).returncode == 0:
        subprocess.run([program, "backup", server.config, out / "backup"], check=True)
        credentials = Path(server.home, "credentials")
        credentials.write_text(CREDENTIALS)
        with open(out / "dump.jsonl", "wb") as dump:
            subprocess.run([program, "dump", "--server", server.address, "--auth", credentials], stdout=dump, check=True)
    server.kill()
    save_files(server.data, out / "standalone/data")
    save_files(log, out / "standalone/log")


def write_ensemble(ensemble, out):
    """Of two servers with the same history, the one with the larger id leads. So the roles are the same in every run."""
    follower, leader, stale = ensemble.servers

    def start(server, snapshots):
        server.configure(SETTINGS + snapshots, ensemble.lines())
        server.start()

    def await_leader(server):
        until(f"server {server.id} serves", server.mode)
        assert server.mode() == "leader", f"server {server.id} does not lead; try again"

    for server in (stale, leader):
        Path(server.data, "initialize").touch()
    start(stale, OFTEN)
    start(leader, NEVER)
    await_leader(stale)
    start(follower, OFTEN)
    ensemble.until_serving()
    session = connect(stale)
    call(session, "create", "/tails", b"", OPEN, 0)
    write_nodes(session, stale, "/first-epoch")
    write_until_snapshot(session, stale)
    for server in (follower, leader):
        call(connect(server), "sync", "/")
    # A write at `leader` is answered only after that server has logged everything before it.
    call(connect(leader), "set", "/", b"", -1)
    leave_tail(stale, [follower, leader], session, "/tails/of-stale")

    start(leader, NEVER)
    start(follower, OFTEN)
    await_leader(leader)
    session = connect(leader)
    write_nodes(session, leader, "/second-epoch")
    write_until_snapshot(session, follower)
    save_listing(session, out)
    leave_tail(leader, [follower], session, "/tails/of-leader")
    for name, server in (("follower", follower), ("leader", leader), ("stale", stale)):
        save_files(server.data, out / name)


@pytest.mark.long
def test_write_fixtures(sandbox, pytestconfig):
    out = Path(pytestconfig.option.output or "output")
    assert not out.exists(), f"{out} exists, and later releases must open it unchanged"
    written = sandbox.folder / "fixtures"
    write_standalone(sandbox.program("quorate"), Server(sandbox, name="standalone"), written)
    write_ensemble(Servers(sandbox), written / "ensemble")
    shutil.copytree(written, out)

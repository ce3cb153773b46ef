"""Measures what backups of a large ensemble cost its clients, and how long a restore takes.

    .ci/pytest tests/deployments/test_backup_cost.py --programs target/release --long -s

Three servers on this machine execute small writes at a fixed rate. Each round measures their latency for a while without a backup, and then
during one. All figures depend on the machine; the ratio counts. Without `--long`, a short run only shows that this tool works.
"""

import collections
import multiprocessing
import os
import select
import struct
import threading
import time

import pytest
from harness.load import ANSWER
from harness.sandbox import run, seconds_until
from harness.servers import Server, Servers
from harness.wire import OPEN, Session, Writer

DATA = b"x" * 100


def fill(port, first, last):
    session = Session(f"127.0.0.1:{port}", timeout=40_000)
    for begin in range(first, last, 1_000):
        names = range(begin, min(begin + 1_000, last))
        reply = session.call("multi", [("create", f"/nodes/{name % 1000}/{name:07}", DATA, OPEN, 0) for name in names])
        assert reply.error == 0
    session.drop()


def write(port, rate, results):
    """Sends writes at a fixed rate, and reports when each was due and how long its answer took from then on."""
    session = Session(f"127.0.0.1:{port}", timeout=40_000)
    session.call("create", f"/writer-{port}", b"", OPEN, 0)
    request = struct.pack(">ii", 1, 5) + Writer().string(f"/writer-{port}").buffer(DATA).int(-1).bytes()
    request = struct.pack(">i", len(request)) + request
    due, next_due, rest, found = collections.deque(), time.monotonic(), b"", []
    while True:
        while next_due <= time.monotonic():
            session.socket.sendall(request)
            due.append(next_due)
            next_due += 1 / rate
        if select.select([session.socket], [], [], max(0, next_due - time.monotonic()))[0]:
            rest += session.socket.recv(1 << 16)
            now = time.monotonic()
            while len(rest) >= ANSWER.size:
                length, _xid, _zxid, error = ANSWER.unpack_from(rest)
                if len(rest) < 4 + length:
                    break
                assert error == 0
                rest = rest[4 + length :]
                found.append((due[0], now - due.popleft()))
        if len(found) >= rate // 4:
            results.put((port, found))
            found = []


def collect(results, writes, latest):
    """Reads results all the time: a full queue would keep those that come later."""
    while True:
        port, found = results.get()
        writes += found
        latest[port] = found[-1][0]


def percentile(times, share):
    return sorted(times)[int(len(times) * share)] * 1000


@pytest.mark.parametrize("replace", [False, True], ids=["new_files", "one_file"])
def test_backups_under_load_and_a_restore(sandbox, pytestconfig, size, is_long, replace):
    """With one file, each backup replaces the previous one, and so includes the cost of deleting it."""
    program, nodes, rate = sandbox.program("quorate"), size("nodes", 2_000, long=1_000_000), size("rate", 300, long=1_500)
    servers = Servers(sandbox, settings="tickTime=2000\ninitLimit=10\nsyncLimit=5\n")
    servers.start_until_serving()
    session = Session(servers.address(0))
    session.call("create", "/nodes", b"", OPEN, 0)
    for name in range(1_000):
        session.call("create", f"/nodes/{name}", b"", OPEN, 0)
    half = nodes // 2
    with multiprocessing.Pool(2) as pool:
        pool.starmap(fill, [(servers.client_ports[0], 0, half), (servers.client_ports[1], half, nodes)])

    results = multiprocessing.Queue()
    writers = [multiprocessing.Process(target=write, args=(port, rate / 3, results)) for port in servers.client_ports]
    for writer in writers:
        writer.start()
    # For each writer, `latest` holds the time at which its last reported write was due.
    writes, latest = [], {}
    threading.Thread(target=collect, args=(results, writes, latest), daemon=True).start()
    seconds_until(lambda: len(latest) == len(writers))
    time.sleep(3)
    prefix = pytestconfig.option.backup_file or "backup"
    windows = []
    for number in range(size("rounds", 2, long=10)):
        file = prefix if replace else f"{prefix}-{number}"
        began = time.monotonic()
        time.sleep(size("seconds", 0.2, long=3))
        middle = time.monotonic()
        run(program, "backup", servers.servers[number % 3].config, file)
        windows.append((began, middle, time.monotonic()))
    seconds_until(lambda: min(latest.values()) >= windows[-1][2])
    for writer in writers:
        writer.terminate()
    quiet = [took for due, took in writes if any(began <= due < middle for began, middle, _ in windows)]
    during = [took for due, took in writes if any(middle <= due < end for _, middle, end in windows)]
    took = [end - middle for _, middle, end in windows]
    print(f"{nodes} nodes, {os.path.getsize(file) >> 20} MiB, {min(took):.1f} to {max(took):.1f} s for each backup")
    for name, share in [("median", 0.5), ("99th percentile", 0.99), ("99.9th percentile", 0.999)]:
        before, meanwhile = percentile(quiet, share), percentile(during, share)
        print(f"{name} of writes: {before:.2f} ms without, {meanwhile:.2f} ms during a backup: {meanwhile / before:.2f} times")

    servers.stop_in_turn()
    new = Server(sandbox, name="restored")
    new.configure("tickTime=2000\nminSessionTimeout=1\nmaxSessionTimeout=1\nadmin.enableServer=false\n")
    began = time.monotonic()
    run(program, "restore", new.config, file)
    restored = time.monotonic()
    new.start()
    seconds_until(lambda: new.mode() == "standalone", 300)
    print(f"restored in {restored - began:.1f} s; the new server serves {time.monotonic() - restored:.1f} s after its start")
    new.stop()

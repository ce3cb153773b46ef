#!/usr/bin/env python3
"""Measures what backups of a large ensemble cost its clients, and how long a restore takes.

    tests/system/test_backup_cost.py [--nodes 1000000] [--rate 1500] [--rounds 10] [--program target/release/quorate]

Three servers on this machine execute small writes at a fixed rate. Each round measures their latency for a while without a backup, and then
during one. All figures depend on the machine; the ratio counts.
"""

import argparse
import collections
import multiprocessing
import os
import select
import struct
import subprocess
import threading
import time

from ensemble import Ensemble, Server
from harness.load import ANSWER, OPEN, seconds_until
from harness.wire import Session, Writer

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


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default="target/release/quorate")
    parser.add_argument("--nodes", type=int, default=1_000_000)
    parser.add_argument("--rate", type=int, default=1_500, help="writes per second, all servers together")
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--pause", type=float, default=3, help="seconds without a backup in each round")
    parser.add_argument("--file", help="the path of the backups, without their numbers; by default on the disk of the servers")
    parser.add_argument("--replace", action="store_true", help="replace the previous backup, and so include the cost of deleting it")
    options = parser.parse_args()
    servers = Ensemble(options.program, settings="tickTime=2000\ninitLimit=10\nsyncLimit=5\n")
    try:
        servers.start_all()
        measure(servers, options)
    finally:
        servers.close(failed=False)


def measure(servers, options):
    servers.until_all_serve()
    session = Session(f"127.0.0.1:{servers.clients[0]}")
    session.call("create", "/nodes", b"", OPEN, 0)
    for name in range(1_000):
        session.call("create", f"/nodes/{name}", b"", OPEN, 0)
    half = options.nodes // 2
    with multiprocessing.Pool(2) as pool:
        pool.starmap(fill, [(servers.clients[0], 0, half), (servers.clients[1], half, options.nodes)])

    results = multiprocessing.Queue()
    writers = [multiprocessing.Process(target=write, args=(port, options.rate / 3, results), daemon=True) for port in servers.clients]
    for writer in writers:
        writer.start()
    # For each writer, `latest` holds the time at which its last reported write was due.
    writes, latest = [], {}
    threading.Thread(target=collect, args=(results, writes, latest), daemon=True).start()
    seconds_until(lambda: len(latest) == len(writers))
    time.sleep(3)
    prefix = options.file or os.path.join(servers.dir, "backup")
    windows = []
    for number in range(options.rounds):
        file = prefix if options.replace else f"{prefix}-{number}"
        began = time.monotonic()
        time.sleep(options.pause)
        middle = time.monotonic()
        subprocess.run([servers.program, "backup", servers.servers[number % 3].config, file], check=True, capture_output=True)
        windows.append((began, middle, time.monotonic()))
    seconds_until(lambda: min(latest.values()) >= windows[-1][2])
    for writer in writers:
        writer.terminate()
    quiet = [took for due, took in writes if any(began <= due < middle for began, middle, _ in windows)]
    during = [took for due, took in writes if any(middle <= due < end for _, middle, end in windows)]
    took = [end - middle for _, middle, end in windows]
    print(f"{options.nodes} nodes, {os.path.getsize(file) >> 20} MiB, {min(took):.1f} to {max(took):.1f} s for each backup")
    for name, share in [("median", 0.5), ("99th percentile", 0.99), ("99.9th percentile", 0.999)]:
        before, meanwhile = percentile(quiet, share), percentile(during, share)
        print(f"{name} of writes: {before:.2f} ms without, {meanwhile:.2f} ms during a backup: {meanwhile / before:.2f} times")

    for n in range(3):
        servers.stop(n)
    new = Server(os.path.join(servers.dir, "new"), 1)
    new.configure("tickTime=2000\nminSessionTimeout=1\nmaxSessionTimeout=1\nadmin.enableServer=false\n")
    servers.servers.append(new)
    began = time.monotonic()
    subprocess.run([servers.program, "restore", new.config, file], check=True, capture_output=True)
    restored = time.monotonic()
    servers.start(3)
    seconds_until(lambda: servers.mode(3) == "standalone", 300)
    print(f"restored in {restored - began:.1f} s; the new server serves {time.monotonic() - restored:.1f} s after its start")
    servers.stop(3)


if __name__ == "__main__":
    main()

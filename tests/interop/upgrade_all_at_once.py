#!/usr/bin/env python3
"""Stops all three servers of an old release while clients write, and starts them with the new program.

    tests/interop/upgrade_all_at_once.py --old OTHER/quorate --new target/debug/quorate

The servers are stopped with SIGTERM in one round, and killed in the next. They take snapshots at different zxids.

* The clients must keep their sessions, and continue in a later epoch.
* Every server must have all acknowledged writes, and must still run after it has saved a snapshot. It saves one only if a quorum has the
  same digest.
* The old program must refuse the new files, and must start again from the files that the conversion has kept.

Needs only Python.
"""

import argparse
import signal
from pathlib import Path

from ensemble import HOST, Ensemble
from upgrade import Writer
from wire import Session

SETTINGS = "tickTime=500\ninitLimit=60\nsyncLimit=60\nminSessionTimeout=120000\nmaxSessionTimeout=120000\n"
KEPT = ".format-1"
LIMIT = 120


def files(server):
    return [file for file in Path(server.data, "quorate").iterdir() if file.name != "lock"]


def snapshots(server):
    return {file.name for file in files(server) if file.name.startswith("snapshot-") and not file.suffix}


def assert_writes(ensemble, names):
    for port in ensemble.clients:
        reader = Session(f"{HOST}:{port}")
        reader.call("sync", "/")
        lost = set(names) - set(reader.call("children", "/").body[0])
        assert not lost, f"acknowledged writes are lost at port {port}, for example {sorted(lost)[:5]}"


def upgrade(ensemble, old, new, stop_signal):
    def start(program):
        ensemble.program = program
        ensemble.start_all()
        ensemble.until_all_serve(LIMIT)

    def await_writes():
        for writer in writers:
            writer.await_writes(100, LIMIT)

    for server, every in zip(ensemble.servers, (70, 170, 100_000)):
        server.configure(f"{SETTINGS}snapCount={every}\n", ensemble.lines())
    start(old)
    writers = [Writer(f"w{n}", ensemble.clients[n:] + ensemble.clients[:n]) for n in range(3)]
    await_writes()
    for process in ensemble.processes:
        process.send_signal(stop_signal)
    for process in ensemble.processes:
        process.wait(LIMIT)
    before = [name for writer in writers for name in writer.done]
    old_epoch = max(writer.zxid >> 32 for writer in writers)

    for server in ensemble.servers:
        server.configure(f"{SETTINGS}snapCount=100\n", ensemble.lines())
    start(new)
    converted = [snapshots(server) for server in ensemble.servers]
    await_writes()
    while not all(snapshots(server) - first for server, first in zip(ensemble.servers, converted)):
        assert all(process.poll() is None for process in ensemble.processes), "a server has stopped"
        assert len(writers[0].done) < 100_000, "a server saves no snapshot"
        await_writes()
    for writer in writers:
        writer.stops = True
        writer.join()
        assert writer.zxid >> 32 > old_epoch, "the zxids have not grown"
    assert_writes(ensemble, [name for writer in writers for name in writer.done])

    for server in ensemble.servers:
        assert server.stop() == 0, f"server {server.id} has failed"
        assert server.start(old).wait(LIMIT) != 0, "the old program has not refused the new files"
        for file in files(server):
            if file.suffix != KEPT:
                file.unlink()
        for file in files(server):
            file.rename(file.with_suffix(""))
    start(old)
    assert_writes(ensemble, before)
    print(f"{stop_signal.name}: all {len(before)} writes are kept, and the old program starts again from the old files", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--old", required=True)
    parser.add_argument("--new", default="target/release/quorate")
    arguments = parser.parse_args()
    for stop_signal in (signal.SIGTERM, signal.SIGKILL):
        ensemble, failed = Ensemble(arguments.old), True
        try:
            upgrade(ensemble, arguments.old, arguments.new, stop_signal)
            failed = False
        finally:
            ensemble.close(failed)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Rolls three servers from the last release and back, while workers of both share a semaphore, a counter and a bounded queue.

`scripts/upgrade.sh` runs it. Needs kazoo, a JDK, and Debian's package libcurator-recipes-java.
"""

import argparse
from contextlib import ExitStack
from pathlib import Path

from ensemble import Ensemble
from test_kazoo import SETTINGS, check, until
from test_shared_lock import CLASSPATH
from test_shared_paths import Peer, Peers

PATH = "/rations"
# How many permits, additions, puts and items each worker must get with each mix of servers.
TURNS = 10


def counts(worker: Peer) -> list[int]:
    worker.tell("count")
    return [int(count) for count in (worker.answer() or "").split()]


def all_make_progress(workers: list[Peer], what: str) -> None:
    before = [counts(worker) for worker in workers]

    def gains() -> list[list[int]]:
        return [[new - old for old, new in zip(start, counts(worker), strict=True)] for worker, start in zip(workers, before, strict=True)]

    until(f"all workers make progress with {what}", lambda: all(gain >= TURNS for own in gains() for gain in own))
    print(f"ok {what}:", *(f"{worker.name} {own}" for worker, own in zip(workers, gains(), strict=True)))


def no_sum_is_returned_twice(workers: list[Peer]) -> None:
    totals = [[int(number) for number in worker.process.communicate(timeout=60)[0].split()] for worker in workers]
    additions, sums = map(sum, zip(*totals, strict=True))
    check(sums == additions * (additions + 1) // 2, f"{additions} additions have returned the sum {sums}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", required=True, type=Path, help="the folder with the last release's `quorate` and `contender`")
    parser.add_argument("--new", required=True, type=Path, help="the folder with today's")
    folders = {side: folder.resolve() for side, folder in vars(parser.parse_args()).items()}
    ensemble, failed = Ensemble(str(folders["old"] / "quorate"), settings=SETTINGS), True
    curator = ["java", "-cp", ":".join(CLASSPATH), str(Path(__file__).parent / "java/CuratorLock.java")]
    peers = Peers(ensemble, {"curator": curator} | {side: [str(folder / "contender")] for side, folder in folders.items()})
    try:
        ensemble.start_all()
        ensemble.until_all_serve()
        with ExitStack() as stack:
            workers = [stack.enter_context(peers.start(side, PATH, "rations")) for side in ["old", "new", "old", "new"]]
            all_make_progress(workers, "old servers")
            for side in ["new", "old"]:
                ensemble.program = str(folders[side] / "quorate")
                for server in range(3):
                    ensemble.stop(server)
                    ensemble.start(server)
                    ensemble.until_all_serve()
                    all_make_progress(workers, f"{server + 1} {side} servers and the leader {ensemble.leader()}")
                with peers.start("curator", PATH, "rations") as other:
                    for _ in range(TURNS):
                        other.expect("permit")
            no_sum_is_returned_twice(workers)
        failed = False
    finally:
        ensemble.close(failed)


if __name__ == "__main__":
    main()

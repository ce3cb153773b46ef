"""Rolls three servers from the last release and back, while workers of both share a semaphore, a counter and a bounded queue."""

from harness.contenders import contender
from harness.java import CURATOR_JAR, curator
from harness.kazoo_clients import QUICK_FAILOVER
from harness.sandbox import PATIENCE, needs, until
from harness.servers import Servers

PATH = "/rations"
# How many permits, additions, puts and items each worker must get with each mix of servers.
TURNS = 10


def counts(worker):
    return [int(count) for count in worker.ask("count").split()]


def all_make_progress(workers, what):
    before = [counts(worker) for worker in workers]

    def gains():
        return [[new - old for old, new in zip(start, counts(worker), strict=True)] for worker, start in zip(workers, before, strict=True)]

    until(f"all workers make progress with {what}", lambda: all(gain >= TURNS for own in gains() for gain in own))
    print(f"{what}:", *gains())


def no_sum_is_returned_twice(workers):
    totals = [[int(number) for number in worker.communicate(timeout=PATIENCE)[0].split()] for worker in workers]
    additions, sums = map(sum, zip(*totals, strict=True))
    assert sums == additions * (additions + 1) // 2, f"{additions} additions have returned the sum {sums}"


def test_workers_of_both_releases_make_progress_within_the_limits(sandbox, old_programs):
    needs("javac", CURATOR_JAR)
    folders = {"old": old_programs, "new": sandbox.programs}
    servers = Servers(sandbox, settings=QUICK_FAILOVER)
    servers.start_until_serving(old_programs / "quorate")
    sides = ["old", "new", "old", "new"]
    workers = [sandbox.start(side, folders[side] / "contender", servers.hosts(), PATH, "rations", answers=True) for side in sides]
    all_make_progress(workers, "old servers")
    for side in ["new", "old"]:
        for n in range(3):
            servers.restart(n, folders[side] / "quorate")
            all_make_progress(workers, f"{n + 1} {side} servers and the leader {servers.leader() + 1}")
        with contender(servers, "curator", curator("CuratorLock.java"), PATH, "rations") as other:
            for _ in range(TURNS):
                assert other.ask("permit") == "true"
    no_sum_is_returned_twice(workers)

#!/usr/bin/env python3
"""Checks that locks, elections and queues share their paths with the last release, Curator and kazoo, as far as the manual promises.

`scripts/upgrade.sh` runs it. Needs kazoo, a JDK, and Debian's package libcurator-recipes-java.
"""

import argparse
import select
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import permutations, product
from pathlib import Path
from typing import Any

from ensemble import Ensemble
from kazoo.client import KazooClient
from test_kazoo import DEADLINE, SETTINGS, Client, check, until
from test_shared_lock import CLASSPATH

RECIPES = ["lock", "lead", "write", "read"]
# Which of quorate's recipes each recipe of the other sides waits for. Today's release waits for all of theirs.
PARTNERS = {"lock": ["lock", "lead"], "lead": ["lock", "lead"], "write": ["write", "read"], "read": ["write", "read"]}


def as_kazoo(hosts: str, path: str, recipe: str) -> None:
    """Answers the commands of the tool `contender` with kazoo."""
    client = KazooClient(hosts)
    client.start(DEADLINE)
    queue = client.LockingQueue(path)
    lock = {
        "read": lambda: client.ReadLock(path, extra_lock_patterns=["__WRIT__"]),
        "write": lambda: client.WriteLock(path, extra_lock_patterns=["__READ__", "__WRIT__"]),
    }.get(recipe, lambda: client.Lock(path, extra_lock_patterns=["-lock-"]))()
    for line in sys.stdin:
        answer = "true"
        match line.split():
            case ["acquire"]:
                lock.acquire()
            case ["release"]:
                lock.release()
            case ["put", data, _]:
                queue.put(data.encode())
            case ["take"]:
                answer = queue.get().decode()
            case ["done"]:
                queue.consume()
        print(answer, flush=True)
    client.stop()


class Peer:
    """A process that uses one recipe."""

    def __init__(self, name: str, process: subprocess.Popen[str]) -> None:
        self.name, self.process = name, process

    def tell(self, command: str) -> None:
        print(command, file=self.process.stdin, flush=True)

    def answer(self, seconds: float = DEADLINE) -> str | None:
        assert self.process.stdout
        return self.process.stdout.readline().strip() if select.select([self.process.stdout], [], [], seconds)[0] else None

    def expect(self, command: str, answer: str = "true") -> None:
        self.tell(command)
        check((got := self.answer()) == answer, f"{self.name} answers {command!r} with {got!r}, not with {answer!r}")


class Peers:
    def __init__(self, ensemble: Ensemble, programs: dict[str, list[str]]) -> None:
        self.ensemble, self.programs = ensemble, programs

    @contextmanager
    def start(self, side: str, path: str, recipe: str) -> Iterator[Peer]:
        command = [*self.programs[side], self.ensemble.hosts(), path, recipe]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
            try:
                yield Peer(f"{side} {recipe}", process)
            except BaseException:
                process.kill()
                raise


def take_turns(client: Any, path: str, first: Peer, second: Peer, *, share: bool) -> None:
    """The second asks while the first holds."""
    first.expect("acquire")
    second.tell("acquire")
    until("both are in line", lambda: len(client.get_children(path)) == 2)
    # A side that does not wait answers at once.
    check(second.answer(DEADLINE if share else 0.3) == ("true" if share else None), f"{second.name} behind {first.name}")
    first.expect("release")
    check(share or second.answer() == "true", f"{second.name} does not follow {first.name}")
    second.expect("release")
    until("the line is empty", lambda: not client.get_children(path))


def locks_are_shared(client: Any, peers: Peers, side: str, recipe: str) -> None:
    path = client.create(f"/{side}-{recipe}")
    with peers.start(side, path, recipe) as other:
        for own_recipe in RECIPES:
            with peers.start("new", path, own_recipe) as own:
                share = recipe == own_recipe == "read"
                take_turns(client, path, other, own, share=share)
                if own_recipe in PARTNERS[recipe]:
                    take_turns(client, path, own, other, share=share)


def queue_is_shared(client: Any, peers: Peers, producer_side: str, consumer_side: str) -> None:
    path = f"/queue-{producer_side}-{consumer_side}"
    with peers.start(producer_side, path, "queue") as producer, peers.start(consumer_side, path, "queue") as consumer:
        for data in "abc":
            producer.expect(f"put {data} 0")
        # Each side skips what the other has claimed.
        producer.expect("take", "a")
        for data in "bc":
            consumer.expect("take", data)
            consumer.expect("done")
        producer.expect("done")
        if "kazoo" not in (producer_side, consumer_side):
            began = time.monotonic()
            producer.expect("put late 1")
            consumer.expect("take", "late")
            check(time.monotonic() - began > 0.9, "an item was taken before its delay had passed")
            consumer.expect("done")
        until("the queue is empty", lambda: not client.get_children(f"{path}/entries"))
        until("no count is left", lambda: sorted(client.get_children(path)) == ["entries", "taken"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", help="the binary `quorate`")
    parser.add_argument("--old", required=True, help="the tool `contender`, built with the last release")
    parser.add_argument("--new", required=True, help="the tool `contender`")
    arguments = parser.parse_args()
    ensemble, failed = Ensemble(str(Path(arguments.program).resolve()), settings=SETTINGS), True
    curator = ["java", "-cp", ":".join(CLASSPATH), str(Path(__file__).parent / "java/CuratorLock.java")]
    kazoo = [sys.executable, __file__, "--as-kazoo"]
    peers = Peers(ensemble, {"old": [arguments.old], "new": [arguments.new], "curator": curator, "kazoo": kazoo})
    try:
        ensemble.start_all()
        ensemble.until_all_serve()
        client = Client(ensemble)
        for side, recipe in product(["old", "curator", "kazoo"], RECIPES):
            if (side, recipe) != ("kazoo", "lead"):
                locks_are_shared(client, peers, side, recipe)
                print(f"ok {side} {recipe}")
        for sides in [*permutations(["new", "old"]), *permutations(["new", "kazoo"])]:
            queue_is_shared(client, peers, *sides)
            print(f"ok queue from {sides[0]} to {sides[1]}")
        client.stop()
        failed = False
    finally:
        ensemble.close(failed)


if __name__ == "__main__":
    if sys.argv[1:2] == ["--as-kazoo"]:
        as_kazoo(*sys.argv[2:])
    else:
        main()

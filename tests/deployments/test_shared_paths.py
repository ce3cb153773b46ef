"""Locks, elections and queues share their paths with the last release, Curator and kazoo, as far as the manual promises."""

import sys
import time
from itertools import permutations, product
from pathlib import Path

import pytest
from harness.contenders import contender, is_silent
from harness.java import CURATOR_JAR, curator
from harness.kazoo_clients import QUICK_FAILOVER, Client
from harness.sandbox import needs, until
from harness.servers import Servers

RECIPES = ["lock", "lead", "write", "read"]
# Which of quorate's recipes each recipe of the other sides waits for. Today's release waits for all of theirs.
PARTNERS = {"lock": ["lock", "lead"], "lead": ["lock", "lead"], "write": ["write", "read"], "read": ["write", "read"]}


@pytest.fixture
def servers(sandbox):
    servers = Servers(sandbox, settings=QUICK_FAILOVER)
    servers.start_until_serving()
    return servers


@pytest.fixture
def client(sandbox, servers):
    return Client(sandbox, servers.hosts())


@pytest.fixture
def start(sandbox, servers, request):
    """Returns a function that starts a contender of one side."""

    def command(side):
        match side:
            case "old":
                return [request.getfixturevalue("old_programs") / "contender"]
            case "curator":
                needs("javac", CURATOR_JAR)
                return curator("CuratorLock.java")
            case "kazoo":
                return [sys.executable, Path(__file__).with_name("kazoo_contender.py")]
        return [sandbox.program("contender")]

    return lambda side, path, recipe: contender(servers, side, command(side), path, recipe)


def take_turns(client, path, first, second, *, share):
    """The second asks while the first holds."""
    assert first.ask("acquire") == "true"
    second.tell("acquire")
    until("both are in line", lambda: len(client.get_children(path)) == 2)
    if share:
        assert second.answer() == "true"
    else:
        # A side that does not wait answers immediately.
        assert is_silent(second, 0.3), f"{second.args} does not wait for {first.args}"
    assert first.ask("release") == "true"
    assert share or second.answer() == "true"
    assert second.ask("release") == "true"
    until("the line is empty", lambda: not client.get_children(path))


@pytest.mark.parametrize(("side", "recipe"), [pair for pair in product(["old", "curator", "kazoo"], RECIPES) if pair != ("kazoo", "lead")])
def test_locks_and_elections_wait_for_each_other(client, start, side, recipe):
    path = client.create("/shared")
    with start(side, path, recipe) as other:
        for own_recipe in RECIPES:
            with start("new", path, own_recipe) as own:
                share = recipe == own_recipe == "read"
                take_turns(client, path, other, own, share=share)
                if own_recipe in PARTNERS[recipe]:
                    take_turns(client, path, own, other, share=share)


@pytest.mark.parametrize(("producer_side", "consumer_side"), [*permutations(["new", "old"]), *permutations(["new", "kazoo"])])
def test_queue_hands_each_item_to_one_side(client, start, producer_side, consumer_side):
    path = "/queue"
    with start(producer_side, path, "queue") as producer, start(consumer_side, path, "queue") as consumer:
        for data in "abc":
            assert producer.ask(f"put {data} 0") == "true"
        # Each side skips what the other has claimed.
        assert producer.ask("take") == "a"
        for data in "bc":
            assert consumer.ask("take") == data
            assert consumer.ask("done") == "true"
        assert producer.ask("done") == "true"
        if "kazoo" not in (producer_side, consumer_side):
            began = time.monotonic()
            assert producer.ask("put late 1") == "true"
            assert consumer.ask("take") == "late"
            assert time.monotonic() - began > 0.9, "an item was taken before its delay had passed"
            assert consumer.ask("done") == "true"
        until("the queue is empty", lambda: not client.get_children(f"{path}/entries"))
        until("no count is left", lambda: sorted(client.get_children(path)) == ["entries", "taken"])

"""Measures the admin page of a node with many children: how fast it answers, and what it costs a writing client."""

import json
import time
from contextlib import closing
from statistics import median

import pytest
from harness.servers import Servers
from harness.web import fetch
from harness.wire import Session
from test_admin_page import Client

ROUTES = ["api/tree?path=/wide", "api/largest?path=/wide", "api/facts", "api/overview"]


def milliseconds(action):
    began = time.monotonic()
    action()
    return (time.monotonic() - began) * 1_000


def time_writes(session, seconds):
    def write():
        assert session.call("set", "/beat", b"x", -1).error == 0

    end = time.monotonic() + seconds
    times = []
    while time.monotonic() < end:
        times.append(milliseconds(write))
    return f"{len(times)} writes, median {median(times):.2f} ms, longest {max(times):.1f} ms"


@pytest.mark.parametrize("kind", ["persistent", "ephemeral"])
def test_cost_of_a_page_with_many_children(sandbox, is_long, kind):
    count, seconds = (100_000, 8) if is_long else (1_000, 0.5)
    servers = Servers(sandbox, voters=1)
    servers.start_until_serving()
    with closing(Client(servers.address(0))) as client:
        client.create_all(["/wide", "/beat"])
        client.create_all([f"/wide/child-{number:06}" for number in range(count)], ephemeral=kind == "ephemeral")
        last = f"child-{count - 1:06}"
        for name, query, expected in [
            ("first page", "", "child-000199"),
            ("last page", f"&children.offset={count}", last),
            ("filter", f"&children.filter={last}", last),
        ]:
            url = servers.admin(0) + ROUTES[0] + query
            assert json.loads(fetch(url))["children"][-1] == expected
            times = [milliseconds(lambda url=url: fetch(url)) for _ in range(10)]
            print(f"\n{name}: median {median(times):.0f} ms, longest {max(times):.0f} ms", end="")

        session = Session(servers.address(0))
        print(f"\nwithout a page: {time_writes(session, seconds)}")
        # These are the requests of an open page, twice as often. A browser would compete with the server for the processors.
        for route in ROUTES:
            sandbox.repeat(lambda route=route: fetch(servers.admin(0) + route), 1)
        print(f"with a page: {time_writes(session, seconds)}")
        session.drop()

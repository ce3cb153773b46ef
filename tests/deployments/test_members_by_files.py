"""Membership changes as operators make them: they edit `zoo.cfg`, and restart one server after the other."""

import time
from contextlib import suppress
from itertools import permutations

import pytest
from harness.membership import Writer, assert_no_write_is_lost, restart_with
from harness.sandbox import seconds_until, until
from harness.servers import Server

# The ids of the voters and of the observers.
STEPS = [("123", ""), ("12345", ""), ("123", "45"), ("345", "12")]
# The orders in which the first three servers restart.
USUAL, *OTHERS = map("".join, permutations("123"))


def await_roles(voters, observers):
    expected = ["follower"] * (len(voters) - 1) + ["leader"]

    def have_roles():
        return sorted(str(server.mode()) for server in voters) == expected and all(server.mode() == "observer" for server in observers)

    until(f"{[server.id for server in voters]} vote and {[server.id for server in observers]} observe", have_roles)


@pytest.mark.parametrize("order", [USUAL, *(pytest.param(order, marks=pytest.mark.long) for order in OTHERS)])
def test_growing_demoting_and_promoting_lose_no_write(sandbox, order):
    servers, writers = {name: Server(sandbox, int(name)) for name in "12345"}, {}
    for step in STEPS:
        voters, observers = ([servers[name] for name in names] for names in step)
        new = [server for server in voters + observers if not server.was_started()]
        for server in new + [servers[name] for name in order + "45" if servers[name].was_started()]:
            restart_with(server, voters, observers, "admin.enableServer=false\n")
            # The server may have no quorum until others have restarted too.
            with suppress(TimeoutError):
                seconds_until(server.mode, 5)
            if server not in writers:
                writers[server] = Writer(server)
        await_roles(voters, observers)
        time.sleep(1)
    print("the longest wait at each server:", ", ".join(f"{writer.longest:.1f} s" for writer in writers.values()))
    assert_no_write_is_lost(list(writers.values()), servers["3"])

#!/usr/bin/env python3
"""Treats the example `replicas` as an orchestrator does, while a client writes.

    tests/system/test_replicas.py target/debug/examples/replicas [SCENARIO…]

Without names, runs all scenarios. Each checks that no acknowledged write is lost and that the ensemble serves afterwards, and prints
the longest pause of the writes. A replica with a new name has an empty directory. `replica_network.py` describes the machines.
"""

import argparse
import json
import random
import secrets
import socket
import time

from harness.replica_network import PATIENCE, Network, isolate, output_of, until

# Longer than the minute after which votes return to the oldest members.
CALM = 75


def names(prefix, count):
    return [f"{prefix}{number}" for number in range(count)]


def found(network, *replicas):
    network.add(*replicas)
    network.begin_writes()


def addresses(network):
    """All replicas return at new addresses. Replicas are added, leave and are replaced. Strangers get nothing."""
    found(network, *"abc")
    network.kill(*"abc")
    network.start(*"abc")
    network.check("all are killed, and return at new addresses")
    network.add(*"de")
    for name in "ab":
        network.stop(name, command="leave")
    network.check("two founders have left")
    network.kill("c")
    network.start("f")
    network.check("a new machine has replaced a dead one")

    network.start("stranger", SECRET=secrets.token_hex(32))
    time.sleep(3)
    assert not network.running["stranger"].is_ready()
    assert json.loads((network.folder / "stranger/data/replica").read_text())["record"]["state"] == "New"
    # Its start still waits.
    network.stop("stranger")
    with socket.create_connection((network.running["d"].ip, 7100), PATIENCE) as call:
        call.sendall(b"QRT-call\0\1\0\1")
        answer = call.recv(4096)
    assert b"QRT" not in answer and len(answer) < 8, answer
    network.check("a wrong secret, and none, get nothing")


def rollout_of_three(network):
    """A new replica starts. Once it is ready, an old one ends."""
    found(network, *names("old", 3))
    for old, new in zip(names("old", 3), names("new", 3)):
        network.add(new)
        network.stop(old)
    network.check("a rollout of three")


def rollout_of_ten(network):
    """At most thirteen replicas run, and at least eight are ready, as in a Deployment with the default settings."""
    old, new = names("old", 10), names("new", 10)
    found(network, *old)
    while old:
        added, new = new[: 13 - len(network.running)], new[13 - len(network.running) :]
        network.start(*added)
        network.stop(*old[:2])
        network.await_ready(*added)
        old = old[2:]
    network.check("a rollout of ten")


def ten_to_three(network):
    """Seven of ten replicas end at once: first all voters and four others, then any seven."""
    found(network, *names("first", 10))
    voters = network.voters()
    network.stop(*voters, *random.sample([name for name in network.running if name not in voters], 7 - len(voters)))
    network.check("ten to three, ending all voters")
    network.add(*names("second", 7))
    ended = random.sample(list(network.running), 7)
    network.stop(*ended)
    network.check(f"ten to three, ending {' '.join(sorted(ended))}")


def two_voters_killed(network):
    """The leader is killed, and another founder 15 seconds later. Each is replaced at once."""
    found(network, *"abc")
    first = network.leader()
    network.kill(first)
    network.start("d")
    time.sleep(15)
    network.kill(random.choice([name for name in "abc" if name != first]))
    network.start("e")
    network.check("two voters killed 15 s apart")


def zone_killed(network):
    """Six replicas are in three zones, and two founders in the same one. Once the votes are spread, the leader's zone is killed."""
    for batch in (["a0", "a1", "b0"], ["b1", "c0", "c1"]):
        for name in batch:
            network.start(name, ZONE=name[0])
        network.await_ready(*batch)
    network.begin_writes()
    until("each zone has a vote", lambda: sorted(name[0] for name in network.voters()) == ["a", "b", "c"])
    zone = network.leader()[0]
    network.kill(f"{zone}0", f"{zone}1")
    network.check("one of three zones killed")


def disks(network):
    """Five replicas keep their disks, as in a StatefulSet. After a rolling restart and a calm while, none runs, then the first three."""
    five = names("app", 5)
    found(network, *five[:3])
    for how, groups in [("at once", [five]), ("in turn", [[name] for name in reversed(five)])]:
        for name in five[3:]:
            network.add(name)
        for name in reversed(five):
            network.stop(name)
            network.add(name)
        network.check("a rolling restart of five")
        time.sleep(CALM)
        for group in groups:
            network.stop(*group)
        network.start(*five[:3])
        network.check(f"all five end {how}, and the first three return")


def rescue(network):
    """Two of three disks are lost. The survivor is rescued while it runs, and new replicas are founded from its data."""
    network.start(*"abc")
    # The writer uses only the survivor, which therefore has every acknowledged write.
    network.await_ready("c")
    network.begin_writes()
    network.kill(*"ab")
    network.start(*"de")
    until("the survivor has no quorum", lambda: not network.running["c"].is_ready())
    backup = str(network.folder / "rescued.backup")
    output_of(network.program, "rescue", str(network.folder / "c/data"), backup)
    network.stop(*"cde")
    network.start(*"fgh", BACKUP=backup)
    network.check("two of three disks lost, and the survivor rescued")


def ipv6(network):
    """Each replica has a name as its address, and all names have only IPv6 addresses."""
    network.has_ipv6_names = True
    found(network, *"abc")
    network.check("names with only IPv6 addresses")


SCENARIOS = [addresses, rollout_of_three, rollout_of_ten, ten_to_three, two_voters_killed, zone_killed, disks, rescue, ipv6]


def main():
    known = {scenario.__name__: scenario for scenario in SCENARIOS}
    listing = "\n".join(f"{name}: {scenario.__doc__}" for name, scenario in known.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=listing, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program")
    parser.add_argument("scenarios", nargs="*")
    arguments = parser.parse_args()
    if unknown := set(arguments.scenarios) - known.keys():
        parser.error(f"there is no scenario {min(unknown)}")
    folder = isolate()
    for name in arguments.scenarios or known:
        with Network(folder / name, arguments.program) as network:
            known[name](network)


if __name__ == "__main__":
    main()

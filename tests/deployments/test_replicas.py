"""The example `replicas`, treated as by an orchestrator while a client writes. A replica with a new name has an empty directory.

Each test checks that no acknowledged write is lost and that the ensemble serves afterwards. With `-s`, it shows the longest pause.
"""

import json
import random
import secrets
import socket
import time
from pathlib import Path

import pytest
from harness.replica_network import Network
from harness.sandbox import PATIENCE, run, until

# Longer than the minute after which votes return to the oldest members.
CALM = 75


@pytest.fixture
def network(sandbox):
    return Network(sandbox)


def names(prefix, count):
    return [f"{prefix}{number}" for number in range(count)]


def bootstrap(network, *replicas):
    network.add(*replicas)
    network.begin_writes()


def test_ensemble_survives_new_addresses_and_replacements_and_rejects_strangers(network):
    bootstrap(network, *"abc")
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

    network.start("stranger", env={"SECRET": secrets.token_hex(32)})
    time.sleep(3)
    assert not network.running["stranger"].is_ready()
    assert json.loads(Path("stranger/data/replica").read_text())["record"]["state"] == "New"
    # Its start still waits.
    network.stop("stranger")
    with socket.create_connection((network.running["d"].ip, 7100), PATIENCE) as call:
        call.sendall(b"QRT-call\0\1\0\1")
        answer = call.recv(4096)
    assert b"QRT" not in answer and len(answer) < 8, answer
    network.check("a wrong secret, and none, get nothing")


def test_rollout_of_three_keeps_all_writes(network):
    """A new replica starts. Once it is ready, an old one ends."""
    bootstrap(network, *names("old", 3))
    for old, new in zip(names("old", 3), names("new", 3)):
        network.add(new)
        network.stop(old)
    network.check("a rollout of three")


@pytest.mark.long
def test_rollout_of_ten_keeps_all_writes(network):
    """At most thirteen replicas run, and at least eight are ready, as in a Deployment with the default settings."""
    old, new = names("old", 10), names("new", 10)
    bootstrap(network, *old)
    while old:
        added, new = new[: 13 - len(network.running)], new[13 - len(network.running) :]
        network.start(*added)
        network.stop(*old[:2])
        network.await_ready(*added)
        old = old[2:]
    network.check("a rollout of ten")


@pytest.mark.long
def test_stop_of_seven_in_ten_keeps_all_writes(network):
    """Seven of ten replicas end at once: first all voters and four others, then any seven."""
    bootstrap(network, *names("first", 10))
    voters = network.voters()
    network.stop(*voters, *random.sample([name for name in network.running if name not in voters], 7 - len(voters)))
    network.check("ten to three, ending all voters")
    network.add(*names("second", 7))
    ended = random.sample(list(network.running), 7)
    network.stop(*ended)
    network.check(f"ten to three, ending {' '.join(sorted(ended))}")


@pytest.mark.long
def test_two_voters_killed_in_turn_are_replaced(network):
    """The leader is killed, and another founder 15 seconds later. Each is replaced at once."""
    bootstrap(network, *"abc")
    first = network.leader()
    network.kill(first)
    network.start("d")
    time.sleep(15)
    network.kill(random.choice([name for name in "abc" if name != first]))
    network.start("e")
    network.check("two voters killed 15 s apart")


@pytest.mark.long
def test_ensemble_survives_the_loss_of_the_leaders_zone(network):
    """Six replicas are in three zones, and two founders in the same one. Once the votes are spread, the leader's zone is killed."""
    for batch in (["a0", "a1", "b0"], ["b1", "c0", "c1"]):
        for name in batch:
            network.start(name, env={"ZONE": name[0]})
        network.await_ready(*batch)
    network.begin_writes()
    until("each zone has a vote", lambda: sorted(name[0] for name in network.voters()) == ["a", "b", "c"])
    zone = network.leader()[0]
    network.kill(f"{zone}0", f"{zone}1")
    network.check("one of three zones killed")


@pytest.mark.long
def test_first_three_of_five_serve_again_from_their_disks(network):
    """Five replicas keep their disks, as in a StatefulSet. After a rolling restart and a calm while, none runs, then the first three."""
    five = names("app", 5)
    bootstrap(network, *five[:3])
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


@pytest.mark.long
def test_rescue_of_the_last_disk_keeps_all_writes(network):
    """Two of three disks are lost. The survivor is rescued while it runs, and new replicas are founded from its data."""
    network.start(*"abc")
    # The writer uses only the survivor, which therefore has every acknowledged write.
    network.await_ready("c")
    network.begin_writes()
    network.kill(*"ab")
    network.start(*"de")
    until("the survivor has no quorum", lambda: not network.running["c"].is_ready())
    backup = str(Path("rescued.backup").resolve())
    run(network.program, "rescue", "c/data", backup)
    network.stop(*"cde")
    network.start(*"fgh", env={"BACKUP": backup})
    network.check("two of three disks lost, and the survivor rescued")


@pytest.mark.long
def test_names_with_only_ipv6_addresses_form_an_ensemble(network):
    network.has_ipv6_names = True
    bootstrap(network, *"abc")
    network.check("names with only IPv6 addresses")

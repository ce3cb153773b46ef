"""The example `replicas` of two releases in one ensemble, while a client writes. `scripts/upgrade.sh` builds the old one from git."""

from harness.replica_network import Network


def restart(network, name, program):
    """Restarts a replica with its directory."""
    network.stop(name)
    network.add(name, program=program)
    network.writer.await_writes()


def restart_all(network, program, is_leader_first):
    leader = network.leader()
    for name in sorted(network.running, key=lambda name: name == leader, reverse=is_leader_first):
        restart(network, name, program)


def test_upgrades_downgrades_and_mixed_releases_keep_all_writes(sandbox, old_programs):
    network = Network(sandbox)
    old, new = old_programs / "replicas", network.program
    network.add(*"abc", program=old)
    network.begin_writes()

    network.add("d", program=new)
    network.check("a new replica joins under an old leader")
    network.stop("d", command="leave")
    network.check("it leaves")

    restart_all(network, new, is_leader_first=False)
    network.check("upgrade, the leader last")

    network.add("e", program=old)
    network.check("an old replica joins under a new leader")
    network.stop(network.leader(), command="leave")
    network.check("that leader leaves, and the old replica votes")
    network.add("f", program=new)
    network.stop("e", command="leave")
    network.check("the old voter leaves")

    restart_all(network, old, is_leader_first=True)
    network.check("downgrade, the leader first")
    network.add("g", program=old)
    network.check("an old replica joins after the downgrade")

    restart_all(network, new, is_leader_first=True)
    network.check("upgrade with an observer, the leader first")

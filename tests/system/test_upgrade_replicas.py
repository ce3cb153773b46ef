#!/usr/bin/env python3
"""Runs replicas with seeds of two releases in one ensemble, while a client writes.

    tests/system/test_upgrade_replicas.py --old OTHER/replicas --new target/debug/examples/replicas

Both programs are the example `replicas`; `scripts/upgrade.sh` builds the old one from git. After each part, three replicas must vote,
and every replica must have all acknowledged writes. `replica_network.py` describes the machines.
"""

import argparse
from pathlib import Path

from harness.replica_network import Network, isolate


def restart(network, name, program):
    """Restarts a replica with its directory. The example of 0.1.2 stops at a command, not at SIGTERM."""
    network.stop(name, command="stop")
    network.add(name, program=program)
    network.writer.await_writes()


def restart_all(network, program, is_leader_first):
    leader = network.leader()
    for name in sorted(network.running, key=lambda name: name == leader, reverse=is_leader_first):
        restart(network, name, program)


def run(network, old, new):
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


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--old", required=True, type=Path)
    parser.add_argument("--new", required=True, type=Path)
    arguments = parser.parse_args()
    with Network(isolate() / "upgrade", arguments.new) as network:
        run(network, str(arguments.old.resolve()), network.program)


if __name__ == "__main__":
    main()

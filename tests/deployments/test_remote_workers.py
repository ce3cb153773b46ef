"""Remote workers that hold locks. Half of them connect through HAProxy, and the others through one name."""

import time

from harness.namespaces import Lan, run_on
from harness.replica_network import Network
from harness.sandbox import sh, until
from harness.web import start_haproxy

WORKERS_PER_WAY = 24
PROXY = f"{Lan.OWN_IP}:2181"

# A worker that has not reconnected by then has lost its lock.
SESSION_TIMEOUT = 10

# HAProxy's default health checks keep a dead server in rotation for about six seconds.
BALANCER = f"listen quorum\n  bind {PROXY}\n" + "".join(f"  server s{number} 10.9.0.{number}:2181 check\n" for number in range(1, 7))


def start_workers(sandbox, servers):
    """Starts processes that each hold a lock, and exit when they lose it. Their heartbeats are spread out."""
    workers = []
    for number in range(WORKERS_PER_WAY):
        command = [sandbox.program("examples/with_lock"), servers, f"/{servers}/{number}", "sh", "-c", "echo holds; exec sleep 3600"]
        workers.append(sandbox.start("workers", *command, answers=True))
        time.sleep(0.1)
    for worker in workers:
        assert worker.answer() == "holds", f"a worker of {servers} has no lock"
    return workers


def assert_locks_are_kept(workers):
    time.sleep(SESSION_TIMEOUT)
    lost = {way: sum(worker.poll() is not None for worker in group) for way, group in workers.items()}
    assert not any(lost.values()), lost


def has_three_voters(network):
    return any(replica.status().get("synced_followers") == "2" for replica in network.running.values())


def test_workers_keep_their_locks_through_a_rollout_and_an_unreachable_leader(sandbox):
    network = Network(sandbox)
    network.add("old0", "old1", "old2")
    start_haproxy(sandbox, BALANCER)
    workers = {"one name": start_workers(sandbox, "ready:2181"), "HAProxy": start_workers(sandbox, PROXY)}

    for number in range(3):
        network.add(f"new{number}")
        # The proxy needs two health checks to notice the new replica.
        time.sleep(5)
        network.stop(f"old{number}")
    assert_locks_are_kept(workers)

    until("three replicas vote", lambda: has_three_voters(network))
    # The host stays in the name, and the bridge drops its packets without an error.
    leader = network.running[network.leader()]
    sh(f"ip neigh replace {leader.ip} lladdr 02:00:00:00:00:02 dev lan nud permanent")
    run_on(leader.process, "ip addr flush dev eth0")
    assert_locks_are_kept(workers)

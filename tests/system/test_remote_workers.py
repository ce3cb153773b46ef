#!/usr/bin/env python3
"""Checks that remote workers keep their locks through a rollout, and when all packets of the leader are dropped.

    tests/system/test_remote_workers.py target/debug/examples/replicas target/debug/examples/with_lock

Half of the workers connect through HAProxy, and the others through one name. `replica_network.py` describes the machines.
"""

import os
import shutil
import subprocess
import sys
import time

from harness.replica_network import Network, isolate, sh, until

WORKERS_PER_WAY = 24
PROXY = "10.9.0.254:2181"

# A worker that has not reconnected by then has lost its lock.
SESSION_TIMEOUT = 10

# HAProxy's default health checks keep a dead server in rotation for about six seconds.
PROXY_CONFIG = f"""global
  maxconn 1000
listen quorum
  bind {PROXY}
  timeout connect 5s
  timeout client 30s
  timeout server 30s
""" + "".join(f"  server s{number} 10.9.0.{number}:2181 check\n" for number in range(1, 7))


def start_workers(with_lock, servers):
    """Starts processes that each hold a lock, and exit when they lose it. Their heartbeats are spread out."""
    workers = []
    for number in range(WORKERS_PER_WAY):
        command = [with_lock, servers, f"/{servers}/{number}", "sh", "-c", "echo holds; exec sleep 3600"]
        workers.append(subprocess.Popen(command, stdout=subprocess.PIPE, text=True))
        time.sleep(0.1)
    for worker in workers:
        assert worker.stdout.readline() == "holds\n", f"a worker of {servers} has no lock"
    return workers


def check(event, workers):
    time.sleep(SESSION_TIMEOUT)
    lost = {way: sum(worker.poll() is not None for worker in group) for way, group in workers.items()}
    print(f"{event}: locks lost of {WORKERS_PER_WAY}: {lost}, load {os.getloadavg()[0]:.1f}", flush=True)
    assert not any(lost.values()), event


def has_three_voters(network):
    return any(replica.status().get("synced_followers") == "2" for replica in network.running.values())


def main():
    replicas, with_lock = sys.argv[1:3]
    haproxy = shutil.which("haproxy", path=f"{os.environ['PATH']}:/usr/sbin")
    if not haproxy:
        sys.exit(77)
    # All processes end with these namespaces.
    folder = isolate()
    with Network(folder / "replicas", replicas) as network, open(folder / "haproxy.log", "wb") as log:
        network.add("old0", "old1", "old2")
        (folder / "haproxy.cfg").write_text(PROXY_CONFIG)
        subprocess.Popen([haproxy, "-db", "-f", folder / "haproxy.cfg"], stdout=log, stderr=log)
        workers = {"one name": start_workers(with_lock, "ready:2181"), "HAProxy": start_workers(with_lock, PROXY)}

        for number in range(3):
            network.add(f"new{number}")
            # The proxy needs two health checks to notice the new replica.
            time.sleep(5)
            network.stop(f"old{number}")
        check("a rollout", workers)

        until("three replicas vote", lambda: has_three_voters(network))
        # The machine stays in the name, and the bridge drops its packets without an error.
        leader = network.running[network.leader()]
        sh(f"ip neigh replace {leader.ip} lladdr 02:00:00:00:00:02 dev lan nud permanent")
        leader.run("ip addr flush dev eth0")
        check("the leader's packets are dropped", workers)


if __name__ == "__main__":
    main()

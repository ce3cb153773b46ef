#!/usr/bin/env python3
"""Replaces a running ZooKeeper ensemble by quorate, while clients write and one of them holds a lock.

    python3 tests/system/test_mirror.py [--program target/debug/quorate] [--nodes 20000] [--seed 1]

Needs the same as import_zookeeper.py. Exits with 0 if all checks pass.

`quorate mirror` follows three ZooKeeper servers. First it is interrupted, and its data must be the same as that of ZooKeeper, which still
runs. Then it follows again, and the leader is killed. It must find the next one. In the end ZooKeeper is stopped, its leader last, and a
`quorate server` takes over one of its ports. The checks:

* every write that was acknowledged is there, also those of the last moment;
* all sessions continue with their passwords and ephemeral nodes, and kazoo's client keeps its lock;
* a second mirror, which is suspended until ZooKeeper has stopped, fails and writes nothing. So does a third one, which is held up
  right after its first copy, because nobody reads its messages.
"""

import argparse
import fcntl
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from ensemble import free_ports
from test_import import SUPER_DIGEST, check, compare, dump, fill, resume, start, start_zookeeper
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

SERVERS = range(3)
WRITERS = 8


class ZooKeeper:
    """Three servers of an ensemble."""

    def __init__(self, directory):
        ports = free_ports(3 * len(SERVERS))
        self.directory, self.quorum_ports = directory, ports[:3]
        self.addresses = [f"127.0.0.1:{port}" for port in ports[6:]]
        lines = (f"server.{one + 1}=127.0.0.1:{ports[one]}:{ports[3 + one]}\n" for one in SERVERS)
        self.lines = "initLimit=10\nsyncLimit=5\n" + "".join(lines)
        with ThreadPoolExecutor() as pool:
            self.servers = list(pool.map(self.start, SERVERS))

    def start(self, number):
        directory = os.path.join(self.directory, f"zookeeper-{number + 1}")
        os.makedirs(os.path.join(directory, "zookeeper"), exist_ok=True)
        with open(os.path.join(directory, "zookeeper", "myid"), "w") as file:
            file.write(str(number + 1))
        return start_zookeeper(directory, self.addresses[number], 100_000, self.lines)

    def stop(self, number):
        self.servers[number].terminate()
        self.servers[number].wait()


class Mirror:
    """A running `quorate mirror`, and the configuration of the server that continues with its data."""

    def __init__(self, program, zookeeper, name, address, stderr=subprocess.PIPE):
        self.program, self.zookeeper, self.address = program, zookeeper, address
        directory = os.path.join(zookeeper.directory, name)
        os.makedirs(directory)
        self.config = os.path.join(directory, "zoo.cfg")
        with open(self.config, "w") as file:
            file.write(f"dataDir={directory}\nclientPort={address.rpartition(':')[2]}\nmaxSessionTimeout=600000\n")
            file.write(f"admin.enableServer=false\nDigestAuthenticationProvider.superDigest={SUPER_DIGEST}\n")
            file.write("maxClientCnxns=0\nextendedTypesEnabled=true\nznode.container.checkIntervalMs=86400000\n")
        command = [program, "mirror", ",".join(zookeeper.addresses), self.config]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=stderr, text=True)

    def find_leader(self):
        """Waits until the mirror has the data of a leader. Returns the number of that server."""
        for line in self.process.stderr:
            print("  " + line.rstrip())
            if line.startswith("Following the leader at 127.0.0.1:"):
                return self.zookeeper.quorum_ports.index(int(line.split(":")[1].split(",")[0]))
        raise AssertionError("the mirror has ended")

    def finish(self):
        """Waits until the mirror has written its data. Returns its output and a server with this data."""
        output, errors = self.process.communicate()
        print("  " + (output + errors).rstrip().replace("\n", "\n  "))
        check(self.process.returncode == 0, "the mirror has failed")
        with open(self.config + ".log", "w") as log:
            return output, start([self.program, "server", self.config], log, self.address)


def rehearse(program, zookeeper):
    """Interrupts a mirror while ZooKeeper runs, and compares the data."""
    mirror = Mirror(program, zookeeper, "rehearsal", f"127.0.0.1:{free_ports(1)[0]}")
    mirror.find_leader()
    before = dump(zookeeper.addresses[0])
    mirror.process.send_signal(signal.SIGINT)
    output, server = mirror.finish()
    check("ZooKeeper still runs" in output)
    compare(before, dump(mirror.address))
    server.kill()
    server.wait()
    print(f"{len(before)} nodes are the same")


class Writers:
    """Clients that create nodes until they are stopped, and remember which ones were acknowledged."""

    def __init__(self, addresses):
        self.client = KazooClient(",".join(addresses), timeout=60)
        self.client.start()
        self.client.create("/written")
        self.acknowledged, self.stopping = [], threading.Event()
        self.threads = [threading.Thread(target=self.write, args=(number,), daemon=True) for number in range(WRITERS)]
        for thread in self.threads:
            thread.start()

    def write(self, writer):
        number = 0
        while not self.stopping.is_set():
            number += 1
            try:
                self.client.create(f"/written/{writer}-{number}", b"data")
                self.acknowledged.append(f"{writer}-{number}")
            except KazooException:
                # The connection was lost, and the node may exist or not.
                pass

    def stop(self):
        self.stopping.set()
        for thread in self.threads:
            thread.join()


def full_pipe():
    """Returns the two ends of a pipe whose next write blocks."""
    reader, writer = os.pipe()
    os.write(writer, b" " * fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ))
    return os.fdopen(reader), writer


def switch(program, zookeeper, sessions):
    """Lets a mirror follow an election, and replaces ZooKeeper while clients write."""
    unread, pipe = full_pipe()
    held_up = Mirror(program, zookeeper, "held-up", f"127.0.0.1:{free_ports(1)[0]}", stderr=pipe)
    os.close(pipe)
    mirror = Mirror(program, zookeeper, "quorate", zookeeper.addresses[0])
    leader = mirror.find_leader()
    suspended = Mirror(program, zookeeper, "suspended", f"127.0.0.1:{free_ports(1)[0]}")
    suspended.find_leader()
    suspended.process.send_signal(signal.SIGSTOP)
    # Longer than the mirror may lose sight of ZooKeeper.
    time.sleep(6)
    writers = Writers(zookeeper.addresses)
    kazoo = KazooClient(",".join(zookeeper.addresses), timeout=60)
    kazoo.start()
    lock = kazoo.Lock("/lock")
    lock.acquire()
    holder, session_id = lock.node, kazoo.client_id[0]
    ephemerals = {session.id: session.call("ephemerals", "/") for session in sessions}

    zookeeper.servers[leader].kill()
    zookeeper.servers[leader].wait()
    killed, leader = leader, mirror.find_leader()
    zookeeper.servers[killed] = zookeeper.start(killed)

    for number in SERVERS:
        if number != leader:
            zookeeper.stop(number)
    written = len(writers.acknowledged)
    zookeeper.stop(leader)
    _, server = mirror.finish()
    try:
        suspended.process.send_signal(signal.SIGCONT)
        _, errors = suspended.process.communicate()
        check(suspended.process.returncode == 1 and "no complete copy" in errors, "an outdated copy was written", errors)
        errors = unread.read().strip()
        check(held_up.process.wait() == 1 and "no complete copy" in errors, "a mirror that was held up wrote its copy", errors)
        kazoo.retry(kazoo.exists, "/")
        check(kazoo.client_id[0] == session_id and lock.is_acquired and holder in kazoo.get_children("/lock"), "the lock was lost")
        resume(mirror.address, sessions, ephemerals)
        writers.client.retry(writers.client.exists, "/")
        writers.stop()
        missing = set(writers.acknowledged) - set(kazoo.get_children("/written"))
        check(not missing, f"{len(missing)} acknowledged writes are missing", sorted(missing)[:10])
        print(f"the lock, {len(sessions)} other sessions and {written} writes to ZooKeeper are there")
        print(f"quorate has accepted {len(writers.acknowledged) - written} more from the same client")
        lock.release()
        kazoo.stop()
        writers.client.stop()
    finally:
        server.kill()
        server.wait()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default="target/debug/quorate")
    parser.add_argument("--nodes", type=int, default=20_000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    directory = tempfile.mkdtemp(prefix="quorate-mirror-")
    zookeeper = ZooKeeper(directory)
    try:
        sessions = fill(zookeeper.addresses[0], options.nodes, options.seed)
        rehearse(options.program, zookeeper)
        switch(options.program, zookeeper, sessions)
    finally:
        for server in zookeeper.servers:
            server.kill()
            server.wait()
        shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())

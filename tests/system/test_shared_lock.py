#!/usr/bin/env python3
"""Checks that quorate shares a lock with kazoo, and with Curator, on three `quorate server` processes.

    python3 tests/system/test_shared_lock.py [--program target/debug/quorate] [--with-lock target/debug/examples/with_lock]

Needs kazoo (pip install kazoo). Exits with 0 if all checks pass. Quorate's side is the example `with_lock`: one process for each turn. Curator
itself is used if there is a JDK, and Debian's package libcurator-recipes-java. Otherwise its algorithm is repeated here. Kazoo and Curator are not
checked with each other: Curator ignores kazoo's nodes.
"""

import argparse
import os
import shutil
import subprocess
import threading
import time
import uuid

from ensemble import Ensemble
from test_kazoo import DEADLINE, SETTINGS, Client, check, stop_cleanly, until

PATH = "/shared"
ROUNDS = 8

# What Curator needs, without the version of each file.
JARS = """curator-recipes curator-framework curator-client zookeeper zookeeper-jute guava netty-common netty-buffer netty-codec netty-handler
netty-resolver netty-transport netty-transport-native-unix-common slf4j-api slf4j-nop""".split()
CLASSPATH = [f"/usr/share/java/{jar}.jar" for jar in JARS]


class Curator:
    """Curator's InterProcessMutex, in a Java process of its own."""

    def __init__(self, client):
        program = os.path.join(os.path.dirname(os.path.abspath(__file__)), "java/CuratorLock.java")
        hosts = ",".join(f"{host}:{port}" for host, port in client.hosts)
        self.process = subprocess.Popen(
            ["java", "-cp", ":".join(CLASSPATH), program, hosts, PATH],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )

    @staticmethod
    def is_installed():
        return shutil.which("javac") is not None and all(map(os.path.exists, CLASSPATH))

    def ask(self, command):
        print(command, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        check(answer, "the Java process has ended")
        return answer == "true\n"

    def acquire(self, blocking=True):
        return self.ask("acquire" if blocking else "try")

    def release(self):
        self.ask("release")


class CuratorInPython:
    """The algorithm of Curator's InterProcessMutex: it sorts all nodes by what follows `lock-`, and waits for the one in front of its own."""

    def __init__(self, client):
        self.client, self.node = client, None

    def acquire(self, blocking=True):
        self.node = self.client.create(f"{PATH}/_c_{uuid.uuid4()}-lock-", ephemeral=True, sequence=True)
        while True:
            names = sorted(self.client.get_children(PATH), key=lambda name: name.rpartition("lock-")[2])
            place = names.index(self.node.rpartition("/")[2])
            if place == 0:
                return True
            if not blocking:
                self.release()
                return False
            deleted = threading.Event()
            if self.client.exists(f"{PATH}/{names[place - 1]}", watch=lambda event: deleted.set()):
                check(deleted.wait(DEADLINE), "the contender in front has not left")

    def release(self):
        self.client.delete(self.node)


def kazoo(client):
    return client.Lock(PATH, extra_lock_patterns=["-lock-"])


class Quorate:
    """Quorate's lock, held by a process of its own while it runs a command."""

    def __init__(self, program, ensemble, first=0):
        self.start = [program, ensemble.hosts(first), PATH]

    def run(self, *command, **more):
        return subprocess.Popen([*self.start, *command], **more)


def one_waits_for_the_other(client, other, quorate, marker):
    """Each side holds the lock once, while the other one wants it."""
    cat = quorate.run("cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    cat.stdin.write(b"held\n")
    cat.stdin.flush()
    check(cat.stdout.readline() == b"held\n")
    check(not other.acquire(blocking=False), "the lock was given away while quorate held it")
    cat.communicate()
    check(cat.returncode == 0 and other.acquire())
    waiting = quorate.run("mkdir", marker)
    until("quorate waits", lambda: len(client.get_children(PATH)) == 2)
    # If quorate did not wait, it would soon run its command.
    time.sleep(0.2)
    check(not os.path.exists(marker), "quorate took the lock while another client held it")
    other.release()
    check(waiting.wait(DEADLINE) == 0 and os.path.exists(marker))
    os.rmdir(marker)


def all_take_turns(others, quorate, marker):
    """All want the lock at the same time. Its holder creates a directory, which fails if there is another holder."""
    failures = []

    def hold(lock):
        try:
            for _ in range(ROUNDS):
                lock.acquire()
                os.mkdir(marker)
                time.sleep(0.005)
                os.rmdir(marker)
                lock.release()
        except BaseException as failure:  # Checked below.
            failures.append(failure)

    def hold_with_quorate():
        for _ in range(ROUNDS):
            code = quorate.run("sh", "-c", 'mkdir "$0" && sleep 0.005 && rmdir "$0"', marker).wait(DEADLINE)
            if code != 0:
                failures.append(f"exit code {code}")

    holders = [threading.Thread(target=hold, args=(other,)) for other in others]
    holders += [threading.Thread(target=hold_with_quorate) for _ in range(3)]
    for holder in holders:
        holder.start()
    for holder in holders:
        holder.join()
    check(not failures, failures)


def main():
    arguments = argparse.ArgumentParser(description="Checks that quorate shares a lock with kazoo, and with Curator.")
    arguments.add_argument("--program", default="target/debug/quorate")
    arguments.add_argument("--with-lock", default="target/debug/examples/with_lock")
    arguments = arguments.parse_args()
    ensemble, failed = Ensemble(os.path.abspath(arguments.program), settings=SETTINGS), True
    try:
        ensemble.start_all()
        until("all servers serve", ensemble.all_serve)
        quorate = Quorate(os.path.abspath(arguments.with_lock), ensemble)
        clients = [Client(ensemble, n) for n in range(3)]
        # Kazoo creates the node only once, so it must not be a container.
        clients[0].ensure_path(PATH)
        marker = os.path.join(ensemble.dir, "held")
        curator = ("Curator", Curator) if Curator.is_installed() else ("Curator's algorithm", CuratorInPython)
        for name, lock in ("kazoo", kazoo), curator:
            one_waits_for_the_other(clients[0], lock(clients[0]), quorate, marker)
            all_take_turns([lock(client) for client in clients], quorate, marker)
            clients[0].sync(PATH)
            check(clients[0].get_children(PATH) == [], "a contender is left")
            print(f"ok quorate and {name} share a lock")
        for client in clients:
            client.stop()
            client.close()
        stop_cleanly(ensemble)
        failed = False
    finally:
        ensemble.close(failed)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Upgrades embedded servers that have a machine, and goes back, while each server writes. With `members`, also changes the members.

    tests/system/test_upgrade_embedded.py --old OTHER/writing_server --new target/debug/writing_server --kind members|custom|seeds

Both programs are `tests/tools/src/bin/writing_server`; `scripts/upgrade.sh` builds the old one from git. After each step the leader is
killed. The others must continue without it, and then every server must have all acknowledged writes.
"""

import argparse
import queue
import shutil
import subprocess
import tempfile
import threading
import time
from pathlib import Path

from ensemble import HOST, free_ports

PATIENCE = 60


def until(what, condition):
    end = time.monotonic() + PATIENCE
    while not (result := condition()):
        if time.monotonic() > end:
            raise SystemExit(f"timed out while waiting until {what}")
        time.sleep(0.05)
    return result


class Process:
    def __init__(self, command):
        self.command, self.acknowledged = command, []
        self.answers: queue.Queue[str] = queue.Queue()
        self.child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.child.stdout:
            kind, _, text = line.rstrip("\n").partition(" ")
            (self.answers.put if kind == "answer" else self.acknowledged.append)(text)

    def ask(self, command):
        print(command, file=self.child.stdin)
        return self.answers.get(timeout=PATIENCE).split()

    def stop(self):
        self.child.stdin.close()
        assert self.child.wait(PATIENCE) == 0, f"{self.command} has failed"

    def kill(self):
        self.child.kill()
        self.child.wait()


class Servers:
    def __init__(self, home, kind):
        self.kind = kind
        self.home, self.running, self.started = home, {}, []
        self.addresses = {number: f"{HOST}:{port}" for number, port in enumerate(free_ports(5), 1)}

    def start(self, number, program, listed):
        members = [f"{other}={self.addresses[other]}" for other in listed]
        self.run(number, [program, self.kind, str(self.home / str(number)), str(number), *members])

    def run(self, number, command):
        self.running[number] = Process(command)
        self.started.append(self.running[number])

    def restart(self, number, program, listed):
        self.running[number].stop()
        self.start(number, program, listed)
        self.await_writes()

    def await_writes(self):
        """Waits until each running server has acknowledged another write."""
        for number, process in self.running.items():
            enough = len(process.acknowledged) + 2
            until(f"server {number} writes", lambda it=process, enough=enough: len(it.acknowledged) >= enough)

    def change(self, command):
        answer = self.running[1].ask(command)
        assert answer == ["done"], f"{command}: {' '.join(answer)}"

    def leader(self):
        return next((number for number, process in self.running.items() if process.ask("status")[0] == "leads"), None)

    def check(self, step):
        self.await_writes()
        leader = until("a server leads", self.leader)
        killed = self.running.pop(leader)
        killed.kill()
        self.await_writes()
        self.run(leader, killed.command)
        self.await_writes()
        acknowledged = {name for process in self.started for name in list(process.acknowledged)}
        for number, process in self.running.items():
            lost = acknowledged - set(process.ask("writes"))
            assert not lost, f"{step}: server {number} lacks {len(lost)} acknowledged writes"
            voters = process.ask("status")[1:]
            assert sorted(map(int, voters)) == sorted(self.running), f"{step}: server {number} has the voters {voters}"
        print(f"{step}: server {leader} was killed; all have the {len(acknowledged)} acknowledged writes", flush=True)


def run(servers, old, new):
    three = [1, 2, 3]
    for number in three:
        servers.start(number, old, three)
    servers.check("the old release")
    for name, program in [("upgrade", new), ("go back", old), ("upgrade again", new)]:
        for number in three:
            servers.restart(number, program, three)
            servers.check(f"{name}, server {number}")
    if servers.kind != "seeds":
        change_members(servers, old, new)


def change_members(servers, old, new):
    for number in [4, 5]:
        servers.start(number, new, range(1, number + 1))
        servers.change(f"add server.{number}={servers.addresses[number]}:3888")
        servers.check(f"{number} voters")
    five = range(1, 6)
    for name, program in [("lists with five voters", new), ("go back with five voters", old), ("upgrade five voters", new)]:
        for number in five:
            servers.restart(number, program, five)
        servers.check(name)
    servers.change("remove 4 5")
    for number in [4, 5]:
        servers.running.pop(number).stop()
    servers.check("3 voters")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--old", required=True)
    parser.add_argument("--new", required=True)
    parser.add_argument("--kind", choices=["members", "custom", "seeds"], required=True)
    arguments = parser.parse_args()
    servers = Servers(Path(tempfile.mkdtemp(prefix="quorate-")), arguments.kind)
    try:
        run(servers, arguments.old, arguments.new)
    finally:
        for process in servers.started:
            process.kill()
        shutil.rmtree(servers.home)


if __name__ == "__main__":
    main()

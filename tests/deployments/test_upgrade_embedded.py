"""Upgrades embedded servers that have a state machine, and goes back, while each server writes. The program is the tool `writing_server`.

After each step the leader is killed. The others must continue without it, and then every server must have all acknowledged writes.
"""

import queue
import threading

import pytest
from harness.sandbox import PATIENCE, await_success, free_addresses, kill, until


class WritingServer:
    def __init__(self, sandbox, number, command):
        self.command, self.acknowledged = command, []
        self.answers = queue.Queue()
        self.child = sandbox.start(f"server-{number}", *command, answers=True)
        threading.Thread(target=self.read, daemon=True).start()

    def read(self):
        for line in self.child.stdout:
            kind, _, text = line.rstrip("\n").partition(" ")
            (self.answers.put if kind == "answer" else self.acknowledged.append)(text)

    def ask(self, command):
        self.child.tell(command)
        return self.answers.get(timeout=PATIENCE).split()

    def stop(self):
        self.child.stdin.close()
        await_success(self.child)


class Ensemble:
    def __init__(self, sandbox, kind):
        self.kind = kind
        self.sandbox, self.running, self.started = sandbox, {}, []
        self.addresses = dict(enumerate(free_addresses(5), 1))

    def start(self, number, program, listed):
        members = [f"{other}={self.addresses[other]}" for other in listed]
        self.run(number, [program, self.kind, self.sandbox.folder / str(number), str(number), *members])

    def run(self, number, command):
        self.running[number] = WritingServer(self.sandbox, number, command)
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
        kill(killed.child)
        self.await_writes()
        self.run(leader, killed.command)
        self.await_writes()
        acknowledged = {name for process in self.started for name in list(process.acknowledged)}
        for number, process in self.running.items():
            lost = acknowledged - set(process.ask("writes"))
            assert not lost, f"{step}: server {number} is missing {len(lost)} acknowledged writes"
            voters = process.ask("status")[1:]
            assert sorted(map(int, voters)) == sorted(self.running), f"{step}: server {number} has the voters {voters}"
        print(f"{step}: server {leader} was killed; all have the {len(acknowledged)} acknowledged writes")


@pytest.mark.parametrize("kind", ["members", "custom", "seeds"])
def test_upgrades_downgrades_and_membership_changes_keep_all_writes(sandbox, old_programs, kind):
    servers, old, new = Ensemble(sandbox, kind), old_programs / "writing_server", sandbox.program("writing_server")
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

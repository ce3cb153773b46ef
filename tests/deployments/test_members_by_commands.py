"""Membership changes with the commands `join`, `remove` and `replace`, while a client writes at each server.

After each step, the test prints the longest time without a write at the servers that the step did not stop. It also prints that time
for a client that continues at a different server when its own is lost.
"""

import itertools
import subprocess
import threading
import time

from harness.membership import Writer, assert_no_write_is_lost, restart_with
from harness.ports import free_ports
from harness.sandbox import PATIENCE
from harness.servers import Server
from harness.wire import OPEN, Closed, Session

EPHEMERAL = 1


class Ephemerals(threading.Thread):
    """Creates ephemerals in one session. If its server is lost, it resumes the session at the next one."""

    def __init__(self, sandbox, servers):
        super().__init__(daemon=True)
        self.addresses = itertools.cycle(server.address for server in servers)
        self.session, self.done, self.stops = Session(next(self.addresses)), [], False
        self.resume = (self.session.id, self.session.password)
        self.last, self.longest = time.monotonic(), 0.0
        sandbox.defer(self.stop)
        self.start()

    def run(self):
        for number in itertools.takewhile(lambda _: not self.stops, itertools.count()):
            try:
                self.session = self.session or Session(next(self.addresses), resume=self.resume)
                if self.session.call("create", f"/e-{number}", b"", OPEN, EPHEMERAL).error == 0:
                    self.done.append(f"e-{number}")
                    self.last, self.longest = time.monotonic(), self.pause()
            except (OSError, Closed):
                self.session = None
            time.sleep(0.005)

    def pause(self):
        """Returns the longest time without a write since `longest` was reset."""
        return max(self.longest, time.monotonic() - self.last)

    def stop(self):
        self.stops = True
        self.join()

    def check(self):
        """Stops. The session must still exist, and so must every acknowledged ephemeral."""
        self.stop()
        assert self.session and self.session.id == self.resume[0], "the session with the ephemerals is lost"
        assert not set(self.done) - set(self.session.call("children", "/").body[0]), "ephemerals are lost"


class Ensemble:
    """Five servers, named by their ids."""

    def __init__(self, sandbox):
        self.program, self.servers = sandbox.program("quorate"), {name: Server(sandbox, int(name)) for name in "12345"}
        self.writers, self.ephemerals = {}, None

    def line(self, name):
        return self.servers[name].line()

    def run(self, *names, members):
        """Starts servers. Each has these members in its configuration."""
        for name in names:
            restart_with(self.servers[name], [self.servers[member] for member in members], settings="standaloneEnabled=false\n")
            if name not in self.writers:
                self.writers[name] = Writer(self.servers[name])

    def until_serving(self, *names):
        for name in names:
            self.servers[name].until_serving()

    def command(self, at, name, *arguments):
        """Runs a command on a member. Retries it, because the leader rejects a new server that is not ready yet."""
        command = [self.program, name, self.servers[at].config, *arguments]
        for _ in range(20):
            done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
            if done.returncode == 0:
                return done.stdout
        raise AssertionError(f"{name} {' '.join(arguments)} failed: {done.stderr}")

    def step(self, what, change, at):
        """Makes a change, and prints the longest time without a write at the servers `at`, and of the client that changes servers."""
        for writer in [self.ephemerals, *map(self.writers.get, at)]:
            writer.longest = 0.0
        began = time.monotonic()
        change()
        took = time.monotonic() - began
        time.sleep(1)
        longest = max(self.writers[server].pause() for server in at)
        print(
            f"{what}: took {took:.1f} s, longest time without a write {longest * 1000:.0f} ms; "
            f"{self.ephemerals.pause() * 1000:.0f} ms for the client that changes servers",
            flush=True,
        )


def test_growing_shrinking_replacing_and_moving_lose_no_write_or_session(sandbox):
    ensemble = Ensemble(sandbox)
    ensemble.run("1", members="1")
    ensemble.until_serving("1")
    ensemble.ephemerals = Ephemerals(sandbox, ensemble.servers.values())
    ensemble.run("2", "3", members="123")
    ensemble.step("one server becomes three", lambda: ensemble.command("1", "join", ensemble.line("2"), ensemble.line("3")), "1")
    ensemble.run("4", "5", members="12345")
    ensemble.step("three become five", lambda: ensemble.command("1", "join", ensemble.line("4"), ensemble.line("5")), "123")
    ensemble.step("five become three", lambda: ensemble.command("2", "remove", "1", "5"), "234")

    ensemble.servers["3"].kill()
    ensemble.until_serving("2", "4")
    ensemble.run("5", members="2345")
    ensemble.step("a killed server is replaced", lambda: ensemble.command("2", "replace", "3", ensemble.line("5")), "24")

    for server in "245":
        ensemble.servers[server].quorum, ensemble.servers[server].election = free_ports(2)
        others = "245".replace(server, "")

        def move(server=server, others=others):
            ensemble.command(others[0], "join", ensemble.line(server))
            ensemble.run(server, members="245")
            ensemble.until_serving(server)

        ensemble.step(f"server {server} moves to a new address", move, others)
    print(ensemble.command("2", "members").strip())
    ensemble.ephemerals.check()
    assert_no_write_is_lost(list(ensemble.writers.values()), ensemble.servers["2"])

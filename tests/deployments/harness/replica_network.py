"""The example `replicas` on hosts that are network namespaces, while the tool `probe` writes. Each start has a new IP address.

The name `app` resolves to all running replicas, and is their only seed. The name `ready` resolves to those that the writer may use.
"""

import os
import re
import secrets
import threading
import time
from pathlib import Path

from harness.namespaces import Lan, run_on, write_hosts
from harness.sandbox import Process, Sandbox, await_success, kill, run, until

# The first line of input is the replica's own host name or address, once it is connected.
COMMAND = 'echo; read host && exec "$0" data "$host:7100" app:7100 0.0.0.0:2181'


class Replica:
    def __init__(self, process: Process, ip: str) -> None:
        self.process, self.ip, self.ipv6, self.is_listed = process, ip, f"fd00::{ip.split('.')[-1]}", False

    def status(self) -> dict[str, str]:
        return dict(part.split() for part in self.process.ask("status").split(",") if part.strip())

    def is_ready(self) -> bool:
        return self.status()["ready"] == "true"

    def leads(self) -> bool:
        return "learners" in self.status()


class Writer(threading.Thread):
    """Collects the acknowledged writes of a client that creates one node after the other."""

    def __init__(self, process: Process) -> None:
        super().__init__(daemon=True)
        self.process, self.longest_pause = process, 0.0
        self.written: list[str] = []
        self.start()

    def run(self) -> None:
        last = None
        for line in self.process.stdout or ():
            now = time.monotonic()
            self.longest_pause, last = max(self.longest_pause, now - (last or now)), now
            self.written.append(line.strip())

    def await_writes(self, count: int = 20) -> None:
        goal = len(self.written) + count
        until("writes are acknowledged", lambda: len(self.written) >= goal or not self.is_alive())
        assert self.is_alive(), f"the writer exited with {self.process.wait()}"


class Network:
    """One ensemble. Each replica has a directory with its name."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.sandbox, self.lan, self.secret = sandbox, Lan(), secrets.token_hex(32)
        self.program = sandbox.program("examples/replicas")
        self.running: dict[str, Replica] = {}
        self.longest_stop, self.has_ipv6_names = 0.0, False
        for name, text in [("hosts", ""), ("host.conf", "multi on\n"), ("nsswitch.conf", "hosts: files\n")]:
            Path(name).write_text(text)
            if Path("/etc", name).exists():
                sandbox.mount("--bind", name, at=Path("/etc", name))

    def start(self, *names: str, program: Path | None = None, env: dict[str, str] | None = None) -> None:
        """Starts replicas. One that has run before has its directory again."""
        command = ["unshare", "--net", "sh", "-c", COMMAND, str(program or self.program)]
        env = {"LOG": "info", "SECRET": self.secret, **(env or {})}
        for name in names:
            Path(name).mkdir(exist_ok=True)
            process = self.sandbox.start(name, *command, cwd=Path(name), env=env, answers=True, own_cpu_share=True)
            replica = self.running[name] = Replica(process, self.lan.connect(process))
            if self.has_ipv6_names:
                run_on(process, f"ip addr add {replica.ipv6}/64 dev eth0 nodad")
            process.tell(name if self.has_ipv6_names else replica.ip)
            # A name resolves only after its process has started.
            self.publish()

    def publish(self) -> None:
        lines = [f"{one.ipv6} app {name}" if self.has_ipv6_names else f"{one.ip} app" for name, one in self.running.items()]
        write_hosts(Path("hosts"), lines + [f"{one.ip} ready" for one in self.running.values() if one.is_listed])

    def await_ready(self, *names: str) -> None:
        for name in names:
            until(f"{name} is ready", self.running[name].is_ready)
            self.running[name].is_listed = True
            self.publish()

    def add(self, *names: str, program: Path | None = None) -> None:
        self.start(*names, program=program)
        self.await_ready(*names)

    def stop(self, *names: str, command: str | None = None) -> None:
        """Sends SIGTERM or a command to these replicas together, and waits until they have exited."""
        began = time.monotonic()
        for name in names:
            self.running[name].is_listed = False
        self.publish()
        for name in names:
            if command:
                self.running[name].process.tell(command)
            else:
                self.running[name].process.terminate()
        for name in names:
            await_success(self.running.pop(name).process)
            self.publish()
        self.longest_stop = max(self.longest_stop, time.monotonic() - began)

    def kill(self, *names: str) -> None:
        kill(*(self.running.pop(name).process for name in names))
        self.publish()

    def probe(self, command: str, host: str) -> str:
        return run(self.sandbox.program("probe"), command, f"{host}:2181")

    def voters(self) -> list[str]:
        """Returns the names of the running replicas that vote."""
        hosts = re.findall(r"^server\.\d+=([^:]+):.*:participant", self.probe("members", "ready"), re.MULTILINE)
        return [name for name, replica in self.running.items() if name in hosts or replica.ip in hosts]

    def leader(self) -> str:
        return until("a replica leads", lambda: next((name for name, replica in self.running.items() if replica.leads()), None))

    def begin_writes(self) -> None:
        self.writer = Writer(self.sandbox.start("writer", self.sandbox.program("probe"), "write", "ready:2181", answers=True))
        self.writer.await_writes()

    def check(self, what: str) -> None:
        """Waits until the running replicas are one ensemble with three voters. Asserts that each has all acknowledged writes."""
        self.await_ready(*self.running)
        whole = {"quorum_size": "3", "synced_followers": "2", "learners": str(len(self.running) - 1)}
        until("three replicas vote", lambda: any(whole.items() <= one.status().items() for one in self.running.values()))
        self.writer.await_writes()
        written, pause = set(self.writer.written), self.writer.longest_pause
        for name, replica in self.running.items():
            lost = written - set(self.probe("written", replica.ip).split())
            assert not lost, f"{what}: {name} is missing {len(lost)} acknowledged writes, such as {min(lost)}"
        print(
            f"{what}: none of {len(written)} writes lost, longest pause {pause:.2f} s, "
            f"longest stop {self.longest_stop:.2f} s, load {os.getloadavg()[0]:.1f}"
        )
        self.writer.longest_pause = self.longest_stop = 0.0

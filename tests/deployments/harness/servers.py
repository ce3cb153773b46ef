"""Configures and starts servers of the `quorate` binary. All tests and benches in Python get their servers from here."""

import socket
from collections.abc import Iterable
from pathlib import Path

from harness.ports import HOST, free_ports
from harness.sandbox import Process, Sandbox, kill, stop, until


class Server:
    """A server with its ports, and a directory for `zoo.cfg` and `data`. Its output goes to `NAME.log` in the sandbox."""

    process: Process

    def __init__(self, sandbox: Sandbox, server_id: int = 1, name: str = "", home: Path | None = None, host: str = HOST) -> None:
        self.sandbox, self.id, self.host = sandbox, server_id, host
        self.name = name or f"server-{server_id}"
        self.home = home or sandbox.folder / self.name
        self.config, self.data = self.home / "zoo.cfg", self.home / "data"
        self.client, self.admin, self.quorum, self.election = free_ports(4)
        # These apply to each start. The prefix is a command that executes the server, such as `nsenter`.
        self.prefix: list[str] = []
        self.env: dict[str, str] = {}
        self.own_cpu_share = False

    @property
    def address(self) -> str:
        return f"{self.host}:{self.client}"

    def line(self, observer: bool = False) -> str:
        """Returns the line that lists this server as a member."""
        return f"server.{self.id}={self.host}:{self.quorum}:{self.election}{':observer' if observer else ''}"

    def configure(self, settings: str = "", members: Iterable[str] = ()) -> None:
        """Writes the configuration. `settings` are whole lines. Without the lines of `members`, the server is standalone."""
        self.data.mkdir(parents=True, exist_ok=True)
        (self.data / "myid").write_text(f"{self.id}\n")
        lines = "".join(f"{line}\n" for line in members)
        self.config.write_text(f"dataDir={self.data}\nclientPort={self.client}\nadmin.serverPort={self.admin}\n{settings}{lines}")

    def start(self, program: Path | None = None) -> Process:
        """Starts the binary under test, or `program`, and does not wait for it."""
        return self.launch(program or self.sandbox.program("quorate"), "server", self.config)

    def launch(self, *command: str | Path) -> Process:
        """Starts any program as this server, for example ZooKeeper."""
        self.process = self.sandbox.start(self.name, *self.prefix, *command, cwd=self.home, env=self.env, own_cpu_share=self.own_cpu_share)
        return self.process

    def was_started(self) -> bool:
        return hasattr(self, "process")

    def is_running(self) -> bool:
        return self.was_started() and self.process.poll() is None

    def stop(self) -> None:
        """Sends SIGTERM if the server is running, and waits until it has exited successfully."""
        if self.is_running():
            stop(self.process)

    def kill(self) -> None:
        kill(self.process)

    def log(self) -> str:
        return self.sandbox.log(self.name)

    def assert_logs_once(self, text: str) -> None:
        until(f"the log has {text!r}", lambda: text in self.log())
        assert self.log().count(text) == 1, f"the log has {text!r} more than once"

    def mode(self) -> str | None:
        """Returns `leader`, `follower`, `observer` or `standalone`, if the server is serving clients."""
        try:
            with socket.create_connection((self.host, self.client), 5) as connection:
                connection.sendall(b"srvr")
                text = b"".join(iter(lambda: connection.recv(4096), b"")).decode()
        except OSError:
            return None
        return next((line.removeprefix("Mode: ") for line in text.splitlines() if line.startswith("Mode: ")), None)

    def serves_after_startup(self) -> bool:
        """Waits until the server is serving or has exited. Returns whether it is serving."""
        until(f"{self.name} is serving", lambda: self.mode() or not self.is_running())
        return self.is_running()

    def until_serving(self) -> None:
        assert self.serves_after_startup(), f"{self.name} has exited"


def standalone(sandbox: Sandbox, settings: str = "", name: str = "", env: dict[str, str] | None = None) -> Server:
    """Returns a standalone server that is serving."""
    server = Server(sandbox, name=name)
    server.env = env or {}
    server.configure(settings)
    server.start()
    server.until_serving()
    return server


class Servers:
    """Members that list each other, or one standalone server. The server with the number `n` has the id `n + 1`."""

    def __init__(self, sandbox: Sandbox, voters: int = 3, observers: int = 0, settings: str = "", name: str = "server") -> None:
        self.sandbox, self.voters = sandbox, voters
        self.servers = [Server(sandbox, n + 1, f"{name}-{n + 1}") for n in range(voters + observers)]
        self.client_ports = [server.client for server in self.servers]
        for server in self.servers:
            server.configure(settings, self.lines() if len(self.servers) > 1 else [])

    @property
    def processes(self) -> dict[int, Process]:
        """The latest process of each server that was started."""
        return {n: server.process for n, server in enumerate(self.servers) if server.was_started()}

    def lines(self) -> list[str]:
        return [server.line(observer=n >= self.voters) for n, server in enumerate(self.servers)]

    def start(self, *numbers: int, program: Path | None = None) -> None:
        for n in numbers:
            self.servers[n].start(program)

    def start_until_serving(self, program: Path | None = None) -> None:
        self.start(*range(len(self.servers)), program=program)
        self.until_serving()

    def restart(self, n: int, program: Path | None = None) -> None:
        """Stops a server, starts it again, and waits until all servers are serving."""
        stop(self.servers[n].process)
        self.servers[n].start(program)
        self.until_serving()

    def stop_in_turn(self) -> None:
        """Stops one server after the other. Each must exit successfully."""
        for process in self.processes.values():
            stop(process)

    def are_serving(self) -> bool:
        modes = [server.mode() for server in self.servers]
        return all(modes) and modes.count("leader") + modes.count("standalone") == 1

    def until_serving(self) -> None:
        until("all servers are serving", lambda: self.are_serving() or not all(server.is_running() for server in self.servers))
        exited = [server.name for server in self.servers if not server.is_running()]
        assert not exited, f"{exited} have exited"

    def with_mode(self, mode: str) -> list[int]:
        return [n for n, server in enumerate(self.servers) if server.mode() == mode]

    def leader(self) -> int:
        return until("a server leads", lambda: self.with_mode("leader"))[0]

    def address(self, n: int) -> str:
        return self.servers[n].address

    def hosts(self, first: int = 0) -> str:
        """Returns the addresses for a client, beginning with the address of the server `first`."""
        return ",".join(server.address for server in self.servers[first:] + self.servers[:first])

    def admin(self, n: int) -> str:
        return f"http://{HOST}:{self.servers[n].admin}/"

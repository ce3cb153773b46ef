"""Servers of the `quorate` binary on this machine."""

from ensemble import HOST, Server

from harness.sandbox import Process, Sandbox, until


class Servers:
    """Members that list each other, or one standalone server. The server with the number `n` has the id `n + 1`."""

    def __init__(self, sandbox: Sandbox, voters: int = 3, observers: int = 0, settings: str = "") -> None:
        self.sandbox = sandbox
        self.servers = [Server(str(sandbox.folder / str(n + 1)), n + 1) for n in range(voters + observers)]
        self.processes: dict[int, Process] = {}
        lines = [server.line(observer=n >= voters) for n, server in enumerate(self.servers)]
        for server in self.servers:
            server.configure(settings, lines if len(lines) > 1 else [])

    def start(self, *numbers: int) -> None:
        for n in numbers:
            self.processes[n] = self.sandbox.start(f"server-{n + 1}", self.sandbox.program("quorate"), "server", self.servers[n].config)

    def start_until_serving(self) -> None:
        self.start(*range(len(self.servers)))
        until("all servers are serving", lambda: all(server.mode() for server in self.servers))

    def with_mode(self, mode: str) -> list[int]:
        return [n for n, server in enumerate(self.servers) if server.mode() == mode]

    def address(self, n: int) -> str:
        return f"{HOST}:{self.servers[n].client}"

    def admin(self, n: int) -> str:
        return f"http://{HOST}:{self.servers[n].admin}/"

"""Starts `quorate server` processes on this machine. The other scripts in this folder get their servers from here.

    ensemble = Ensemble("target/debug/quorate", settings="tickTime=500\\n")
    ensemble.start_all()
    ensemble.until_all_serve()
    ...
    ensemble.close(failed=False)
"""

import os
import random
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterable

HOST = "127.0.0.1"
# The system uses higher ports for outgoing connections, so it could take such a port before its server has started.
PORTS = iter(random.sample(range(10_000, 32_768), 1_000))


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("", port))
        except OSError:
            return False
    return True


def free_ports(count: int) -> list[int]:
    """Returns ports that nothing uses, and that no other call returns."""
    return [next(filter(is_free, PORTS)) for _ in range(count)]


class Server:
    """A server with its ports, and a directory for `zoo.cfg`, `data` and `log`."""

    def __init__(self, home: str, server_id: int) -> None:
        self.home, self.id = home, server_id
        self.config, self.data, self.log = (os.path.join(home, name) for name in ("zoo.cfg", "data", "log"))
        self.client, self.admin, self.quorum, self.election = free_ports(4)
        self.process: subprocess.Popen[bytes] | None = None

    def line(self, observer: bool = False) -> str:
        """Returns the line that lists this server as a member."""
        return f"server.{self.id}={HOST}:{self.quorum}:{self.election}{':observer' if observer else ''}"

    def configure(self, settings: str = "", members: Iterable[str] = ()) -> None:
        """Writes the configuration. `settings` are whole lines. Without the lines of `members`, the server is standalone."""
        os.makedirs(self.data, exist_ok=True)
        with open(os.path.join(self.data, "myid"), "w") as file:
            file.write(f"{self.id}\n")
        with open(self.config, "w") as file:
            file.write(f"dataDir={self.data}\nclientPort={self.client}\nadmin.serverPort={self.admin}\n{settings}")
            file.writelines(f"{line}\n" for line in members)

    def start(self, program: str, files: int | None = None) -> subprocess.Popen[bytes]:
        """Starts the process, and does not wait for it. `files` limits its file descriptors."""
        limit = ["sh", "-c", f'ulimit -n {files} && exec "$@"', "sh"] if files else []
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen([*limit, program, "server", self.config], stdout=log, stderr=log)
        return self.process

    def stop(self) -> int | None:
        """Stops the process with SIGTERM. Returns its exit code, if it was ever started."""
        if self.process is None:
            return None
        self.process.terminate()
        return self.process.wait(30)

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def mode(self) -> str | None:
        """Returns `leader`, `follower`, `observer` or `standalone`, if the server serves clients."""
        try:
            with socket.create_connection((HOST, self.client), 5) as connection:
                connection.sendall(b"srvr")
                text = b"".join(iter(lambda: connection.recv(4096), b"")).decode()
        except OSError:
            return None
        return next((line.removeprefix("Mode: ") for line in text.splitlines() if line.startswith("Mode: ")), None)


class Ensemble:
    """Voters that list each other, in a temporary directory. The server with the number `n` has the id `n + 1`."""

    def __init__(self, program: str, size: int = 3, settings: str = "") -> None:
        self.program, self.dir = program, tempfile.mkdtemp(prefix="quorate-")
        self.servers = [Server(os.path.join(self.dir, str(n + 1)), n + 1) for n in range(size)]
        self.clients = [server.client for server in self.servers]
        for server in self.servers:
            server.configure(settings, self.lines())

    def lines(self) -> list[str]:
        return [server.line() for server in self.servers]

    def hosts(self, first: int = 0) -> str:
        """Returns the addresses for a client, beginning with that of the server `first`."""
        return ",".join(f"{HOST}:{port}" for port in self.clients[first:] + self.clients[:first])

    @property
    def processes(self) -> list[subprocess.Popen[bytes] | None]:
        return [server.process for server in self.servers]

    def start(self, n: int) -> None:
        self.servers[n].start(self.program)

    def start_all(self) -> None:
        for n in range(len(self.servers)):
            self.start(n)

    def stop(self, n: int) -> int | None:
        return self.servers[n].stop()

    def kill(self, n: int) -> None:
        self.servers[n].kill()

    def mode(self, n: int) -> str | None:
        return self.servers[n].mode()

    def modes(self) -> list[str | None]:
        return [server.mode() for server in self.servers]

    def leader(self) -> int | None:
        return next((n for n, mode in enumerate(self.modes()) if mode == "leader"), None)

    def all_serve(self) -> bool:
        modes = self.modes()
        return modes.count("leader") == 1 and modes.count("follower") == len(modes) - 1

    def until_all_serve(self, seconds: float = 60) -> None:
        end = time.monotonic() + seconds
        while not self.all_serve():
            if time.monotonic() > end:
                raise SystemExit(f"not all servers serve clients: {self.modes()}; the logs are in {self.dir}")
            time.sleep(0.05)

    def close(self, failed: bool) -> None:
        """Kills the servers. Removes their directory, unless it is needed to explain a failure."""
        for server in self.servers:
            server.kill()
        if failed:
            print(f"the logs of the servers are in {self.dir}")
        else:
            shutil.rmtree(self.dir)

"""Three servers to overload, and what can be measured at them."""

import http.client
import resource
import time

from harness.ports import HOST, free_ports
from harness.sandbox import Sandbox, needs, sh
from harness.servers import Servers


class Overloaded(Servers):
    """Three running servers, each with a port for TLS. `files` limits the descriptors of each, and `victim` is the mode of one."""

    def __init__(self, sandbox: Sandbox, settings: str, files: int | None, victim: str, is_long: bool) -> None:
        needs("openssl", "/proc/self/status")
        super().__init__(sandbox)
        self.is_long, self.secure = is_long, free_ports(3)
        # A short run needs no steady state, so this divides its pauses and some sizes.
        self.divisor = 1 if is_long else 100
        hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        sh("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -days 2 -keyout key -out crt && cat key crt > server.pem")
        for server, port in zip(self.servers, self.secure):
            tls = f"secureClientPort={port}\nssl.keyStore.location={sandbox.folder}/server.pem\nssl.clientAuth=none\n"
            server.configure(f"tickTime=2000\ninitLimit=10\nsyncLimit=5\n{tls}{settings}", self.lines())
            server.prefix = ["sh", "-c", f'ulimit -n {files} && exec "$@"', "sh"] if files else []
        self.start_until_serving()
        self.victim = self.with_mode(victim)[0]
        print(f"the {victim} is server {self.victim + 1}")

    def pause(self, seconds: float) -> None:
        """Lets the servers or the load settle."""
        time.sleep(seconds / self.divisor)

    def is_ready(self, n: int) -> bool:
        connection = http.client.HTTPConnection(HOST, self.servers[n].admin, timeout=5)
        connection.request("GET", "/health/ready")
        return connection.getresponse().status == 200

    def newest_snapshots(self) -> list[str]:
        return [max(map(str, server.data.glob("quorate/snapshot-*")), default="") for server in self.servers]

    def resident(self, n: int) -> int:
        """Returns the resident memory of a server, in MiB."""
        with open(f"/proc/{self.processes[n].pid}/status") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("VmRSS")) // 1024

    def log_sizes(self) -> list[int]:
        """Returns the size of each server's output, in KiB."""
        return [len(server.log()) // 1024 for server in self.servers]

    def trouble(self) -> str:
        """Counts the events in the logs that a busy ensemble must not have."""
        logs = "".join(server.log() for server in self.servers)
        words = {"links lost": "a link was lost", "elections": "a leader was elected", "clients disconnected": "a client "}
        return ", ".join(f"{logs.count(text)} {what}" for what, text in words.items())

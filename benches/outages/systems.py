"""The measured systems and their settings. Each waits 1 s for a silent leader."""

import re
import shutil
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path

from clients import PORT, SESSION_TIMEOUT_MS, Client, EtcdClient, ZooKeeperClient, exchange, post
from harness.sandbox import Process
from harness.servers import Server
from network import address

ZOOKEEPER_JAR = "/usr/share/java/zookeeper.jar"
LOGGER_JAR = "/usr/share/java/slf4j-simple.jar"
ZOO_CFG = f"""\
tickTime=200
syncLimit=5
initLimit=10
maxSessionTimeout={SESSION_TIMEOUT_MS}
maxClientCnxns=0
admin.enableServer=false
4lw.commands.whitelist=srvr,mntr
"""


class System(ABC):
    name: str
    version_command: list[str]

    def is_installed(self) -> bool:
        return shutil.which(self.version_command[0]) is not None

    def version(self) -> str:
        number = re.search(r"\d+\.\d+\.\d+", subprocess.check_output(self.version_command, stderr=subprocess.DEVNULL, text=True))
        return f"{self.name} {number[0] if number else '(unknown version)'}"

    @abstractmethod
    def start(self, server: Server, members: list[Server]) -> Process:
        """Configures and starts one of the members."""

    @abstractmethod
    def client(self, server: int) -> Client: ...

    @abstractmethod
    async def leads(self, server: int) -> bool: ...


class ZooKeeperLike(System):
    """A system with ZooKeeper's configuration and client protocol."""

    settings = ZOO_CFG

    def client(self, server: int) -> ZooKeeperClient:
        return ZooKeeperClient(address(server), f"/{server}")

    async def leads(self, server: int) -> bool:
        return "Mode: leader" in await exchange(address(server), b"srvr")


class Quorate(ZooKeeperLike):
    name = "quorate"
    settings = ZOO_CFG + "quorumInsecureTrustedNetwork=true\n"

    def __init__(self, program: str, setting: str | None = None) -> None:
        """Uses the binary `program`, and adds the line `setting` at all servers."""
        self.program = Path(shutil.which(program) or program).absolute()
        self.version_command = [str(self.program), "--version"]
        if setting:
            self.name += f" with `{setting}`"
            self.settings += f"{setting}\n"

    def start(self, server: Server, members: list[Server]) -> Process:
        server.configure(self.settings, [member.line() for member in members])
        return server.start(self.program)


class ZooKeeper(ZooKeeperLike):
    name = "ZooKeeper"

    def __init__(self) -> None:
        # Without `-UsePerfData`, each killed JVM leaves a file behind.
        self.java = ["java", "-XX:-UsePerfData", "-cp", f"{ZOOKEEPER_JAR}:{LOGGER_JAR}"]
        self.version_command = [*self.java, "org.apache.zookeeper.Version"]

    def is_installed(self) -> bool:
        return super().is_installed() and Path(ZOOKEEPER_JAR).exists()

    def start(self, server: Server, members: list[Server]) -> Process:
        # ZooKeeper looks up the names of its peers. The private network has no DNS, so a lookup could wait for its timeout.
        hosts = server.home / "hosts"
        hosts.write_text("".join(f"{member.host} server{member.id}\n" for member in members))
        server.configure(self.settings, [member.line() for member in members])
        main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
        return server.launch(*self.java, f"-Djdk.net.hosts.file={hosts}", main, server.config)


class Etcd(System):
    name = "etcd"

    def __init__(self) -> None:
        self.version_command = ["etcd", "--version"]

    def start(self, server: Server, members: list[Server]) -> Process:
        clients, peers = f"http://{server.host}:{PORT}", f"http://{server.host}:2380"
        options = {
            "name": server.id,
            "data-dir": server.data,
            "initial-cluster": ",".join(f"{member.id}=http://{member.host}:2380" for member in members),
            "listen-client-urls": clients,
            "advertise-client-urls": clients,
            "listen-peer-urls": peers,
            "initial-advertise-peer-urls": peers,
            "heartbeat-interval": 100,
            "election-timeout": 1000,
            "pre-vote": "true",
            "logger": "zap",
        }
        return server.launch("etcd", *(f"--{name}={value}" for name, value in options.items()))

    def client(self, server: int) -> EtcdClient:
        return EtcdClient(address(server), f"/{server}")

    async def leads(self, server: int) -> bool:
        status = await post(address(server), "/v3/maintenance/status", {})
        return status.get("leader") == status["header"]["member_id"]

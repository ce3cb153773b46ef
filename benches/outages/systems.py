"""The measured systems and their settings. Each waits 1 s for a silent leader."""

import re
import shutil
import subprocess
from abc import ABC, abstractmethod
from pathlib import Path

from clients import PORT, SESSION_TIMEOUT_MS, Client, EtcdClient, ZooKeeperClient, exchange, post
from network import SERVERS, address

ZOOKEEPER_JAR = "/usr/share/java/zookeeper.jar"
LOGGER_JAR = "/usr/share/java/slf4j-simple.jar"
ZOO_CFG = f"""\
tickTime=200
syncLimit=5
initLimit=10
clientPort={PORT}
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
    def configure(self, home: Path, server: int) -> list[str]:
        """Writes the server's configuration into `home`. Returns the command that starts the server."""

    @abstractmethod
    def client(self, server: int) -> Client: ...

    @abstractmethod
    async def leads(self, server: int) -> bool: ...


class ZooKeeperLike(System):
    """A system with ZooKeeper's configuration and client protocol."""

    server_command: list[str]
    settings = ZOO_CFG

    def configure(self, home: Path, server: int) -> list[str]:
        (home / "data").mkdir()
        (home / "data/myid").write_text(f"{server}\n")
        members = "".join(f"server.{member}={address(member)}:2888:3888\n" for member in SERVERS)
        (home / "zoo.cfg").write_text(f"{self.settings}dataDir={home / 'data'}\n{members}")
        return [*self.server_command, str(home / "zoo.cfg")]

    def client(self, server: int) -> ZooKeeperClient:
        return ZooKeeperClient(address(server), f"/{server}")

    async def leads(self, server: int) -> bool:
        return "Mode: leader" in await exchange(address(server), b"srvr")


class Quorate(ZooKeeperLike):
    name = "quorate"
    settings = ZOO_CFG + "quorumInsecureTrustedNetwork=true\n"

    def __init__(self, program: str, setting: str | None = None) -> None:
        """Uses the binary `program`, and adds the line `setting` at all servers."""
        self.server_command, self.version_command = [program, "server"], [program, "--version"]
        if setting:
            self.name += f" with `{setting}`"
            self.settings += f"{setting}\n"


class ZooKeeper(ZooKeeperLike):
    name = "ZooKeeper"

    def __init__(self) -> None:
        # Without `-UsePerfData`, each killed JVM leaves a file behind.
        java = ["java", "-XX:-UsePerfData", "-cp", f"{ZOOKEEPER_JAR}:{LOGGER_JAR}"]
        self.server_command = [*java, "org.apache.zookeeper.server.quorum.QuorumPeerMain"]
        self.version_command = [*java, "org.apache.zookeeper.Version"]

    def is_installed(self) -> bool:
        return super().is_installed() and Path(ZOOKEEPER_JAR).exists()

    def configure(self, home: Path, server: int) -> list[str]:
        # ZooKeeper looks up the names of its peers. The private network has no DNS, so a lookup could wait for its timeout.
        (home / "hosts").write_text("".join(f"{address(member)} server{member}\n" for member in SERVERS))
        java, *arguments = super().configure(home, server)
        return [java, f"-Djdk.net.hosts.file={home / 'hosts'}", *arguments]


class Etcd(System):
    name = "etcd"

    def __init__(self) -> None:
        self.version_command = ["etcd", "--version"]

    def configure(self, home: Path, server: int) -> list[str]:
        clients, peers = f"http://{address(server)}:{PORT}", f"http://{address(server)}:2380"
        options = {
            "name": server,
            "data-dir": home / "data",
            "initial-cluster": ",".join(f"{member}=http://{address(member)}:2380" for member in SERVERS),
            "listen-client-urls": clients,
            "advertise-client-urls": clients,
            "listen-peer-urls": peers,
            "initial-advertise-peer-urls": peers,
            "heartbeat-interval": 100,
            "election-timeout": 1000,
            "pre-vote": "true",
            "logger": "zap",
        }
        return ["etcd", *(f"--{name}={value}" for name, value in options.items())]

    def client(self, server: int) -> EtcdClient:
        return EtcdClient(address(server), f"/{server}")

    async def leads(self, server: int) -> bool:
        status = await post(address(server), "/v3/maintenance/status", {})
        return status.get("leader") == status["header"]["member_id"]

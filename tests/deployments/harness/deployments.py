"""Three real servers, set up as by the Helm chart or by deploy/embedded.yaml.

Each server has a tmpfs of the size that its volume claim asks for.
"""

import os
import re
import shutil
import tempfile
import time
from abc import ABC, abstractmethod
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from harness.namespaces import needs_namespaces
from harness.ports import HOST, free_ports
from harness.sandbox import DEPLOY, Process, Sandbox, kill, needs, run, until
from harness.servers import Server
from harness.web import fetch
from harness.wire import OPEN, Session

ALL = range(3)


def stateful_set(manifests: str) -> dict[str, Any]:
    return next(item for item in yaml.safe_load_all(manifests) if item and item["kind"] == "StatefulSet")


class Deployment(ABC):
    """The servers 0, 1 and 2."""

    def __init__(self, sandbox: Sandbox, program: str, manifest: dict[str, Any]) -> None:
        needs_namespaces()
        self.sandbox, self.program = sandbox, sandbox.program(program)
        self.name, self.pod = manifest["metadata"]["name"], manifest["spec"]["template"]
        self.container = self.pod["spec"]["containers"][0]
        self.variables = {variable["name"]: variable.get("value") for variable in self.container["env"]}
        self.metrics_path = self.pod["metadata"]["annotations"].get("prometheus.io/path", "/metrics")
        self.http_ports = free_ports(3)
        self.processes: dict[int, Process] = {}
        size = manifest["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"]
        for n in ALL:
            self.mount(self.volume(n), size.removesuffix("i"))

    @abstractmethod
    def launch(self, n: int) -> Process:
        """Starts the process of a server."""

    @abstractmethod
    def data(self, n: int) -> Path:
        """Returns the directory with the files of the storage."""

    @abstractmethod
    def write(self, n: int, name: str) -> None:
        """Writes through a server, and returns once that is acknowledged."""

    def home(self, n: int) -> Path:
        return self.sandbox.folder / str(n)

    def volume(self, n: int) -> Path:
        return self.home(n) / "data"

    def mount(self, path: Path, size: str) -> None:
        path.mkdir(parents=True)
        self.sandbox.mount("-t", "tmpfs", "-o", f"size={size}", "tmpfs", at=path)

    def log(self, n: int) -> str:
        return self.sandbox.log(f"server-{n}")

    def addresses(self) -> list[str]:
        return [f"{HOST}:{port}" for port in self.http_ports]

    def fetch(self, n: int, path: str, data: bytes | None = None) -> str | None:
        return fetch(f"http://{self.addresses()[n]}{path}", data, timeout=30)

    def labels(self, n: int) -> dict[str, str]:
        """Returns the labels that the job for annotated pods gives a server's series, in Prometheus' own chart."""
        annotations = self.pod["metadata"]["annotations"]
        port = annotations["prometheus.io/port"]
        assert annotations["prometheus.io/scrape"] == "true" and int(port) in [it["containerPort"] for it in self.container["ports"]]
        of_pod = {re.sub(r"\W", "_", name): value for name, value in self.pod["metadata"]["labels"].items()}
        return {**of_pod, "job": "kubernetes-pods", "namespace": "default", "pod": f"{self.name}-{n}", "instance": f"10.0.0.{n}:{port}"}

    def start(self, *servers: int) -> None:
        for n in servers:
            self.processes[n] = self.launch(n)

    def kill(self, *servers: int) -> None:
        kill(*map(self.processes.pop, servers))

    def is_ready(self, n: int) -> bool:
        assert self.processes[n].poll() is None, f"server {n} has exited"
        return self.fetch(n, self.container["readinessProbe"]["httpGet"]["path"]) is not None

    def start_until_ready(self, *servers: int) -> None:
        self.start(*servers)
        until("the running servers are ready", lambda: all(map(self.is_ready, self.processes)))

    def metrics(self, n: int) -> str | None:
        return self.fetch(n, self.metrics_path)

    def value(self, n: int, metric: str) -> float:
        """Returns the largest value of a metric, or 0 if the server does not export it."""
        values = re.findall(rf"^{metric}(?:{{.*}})? (.*)$", self.metrics(n) or "", re.MULTILINE)
        return max(map(float, values), default=0)

    def leader_and_followers(self) -> list[int]:
        return sorted(self.processes, key=lambda n: -self.value(n, "learners"))

    def snapshot(self, n: int) -> Path:
        """Copies the volume of a server that is not writing."""
        return shutil.copytree(self.volume(n), Path(tempfile.mkdtemp(dir=self.sandbox.folder)) / "snapshot")

    def restore(self, n: int, snapshot: Path) -> None:
        run("find", self.volume(n), "-mindepth", "1", "-delete")
        shutil.copytree(snapshot, self.volume(n), dirs_exist_ok=True)

    def restore_from_staggered_snapshots(self) -> None:
        """Restarts all servers from snapshots, with the write `before-N` and a record of its acknowledgement before each."""
        snapshots = []
        for n in ALL:
            self.write(n, f"before-{n}")
            # The servers save that record once a second, and nothing shows when it is complete.
            time.sleep(3)
            snapshots.append(self.snapshot(n))
        self.kill(*ALL)
        for n in ALL:
            self.restore(n, snapshots[n])
        self.start(*ALL)


class Chart(Deployment):
    """The `quorate` binary, with the settings of the chart."""

    def __init__(self, sandbox: Sandbox) -> None:
        needs("helm")
        super().__init__(sandbox, "quorate", stateful_set(run("helm", "template", "zk", DEPLOY / "chart")))
        self.servers = [Server(sandbox, n + 1, f"server-{n}", self.home(n)) for n in ALL]
        self.configure(ALL)

    def configure(self, servers: Iterable[int], *more: str) -> None:
        """Writes the configurations. The lines in `more` replace the chart's settings of the same keys."""
        for n in servers:
            lines = [*self.variables["ZOO_CFG_EXTRA"].split(), f"metricsProvider.httpPort={self.http_ports[n]}", *more]
            settings = {line.split("=")[0]: line + "\n" for line in lines}
            self.servers[n].configure("".join(settings.values()), [server.line() for server in self.servers])

    def launch(self, n: int) -> Process:
        return self.servers[n].start(self.program)

    def data(self, n: int) -> Path:
        return self.volume(n) / "quorate"

    def session(self, n: int) -> Session:
        return Session(self.servers[n].address)

    def write(self, n: int, name: str) -> None:
        session = self.session(n)
        assert session.call("create", f"/{name}", b"", OPEN, 0).error == 0
        assert session.call("exists", f"/{name}").error == 0
        session.call("close")
        session.drop()


class Embedded(Deployment):
    """The example `scheduler`, with the settings of deploy/embedded.yaml."""

    def __init__(self, sandbox: Sandbox, program: str = "examples/scheduler") -> None:
        super().__init__(sandbox, program, stateful_set((DEPLOY / "embedded.yaml").read_text()))
        secret = os.urandom(32).hex()
        for n in ALL:
            (self.home(n) / "secret").write_text(secret)

    def launch(self, n: int) -> Process:
        addresses, variables = self.addresses(), {name: self.variables[name] for name in ("DATA_DIR", "RUST_LOG")}
        return self.sandbox.start(f"server-{n}", self.program, addresses[n], *addresses, cwd=self.home(n), env=variables)

    def data(self, n: int) -> Path:
        return self.home(n) / self.variables["DATA_DIR"]

    def write(self, n: int, name: str) -> None:
        until("a job is accepted", lambda: self.fetch(n, f"/jobs/{name}", b"job") is not None)


class WorkService(Embedded):
    """The tool `work_service`, with the same settings."""

    def __init__(self, sandbox: Sandbox) -> None:
        super().__init__(sandbox, "work_service")

    def put(self, n: int, route: str, body: str = "") -> None:
        until(f"{route} succeeds", lambda: self.fetch(n, route, body.encode()) is not None)

    def make_run_overdue(self) -> None:
        until("the first run is complete", lambda: self.value(0, "work_job_due_time") > time.time())
        self.put(0, "/nodes/troubles", '{"run_hangs": true}')
        until("the replicas have loaded that", lambda: all("loaded a version" in self.log(n) for n in ALL))
        self.put(0, "/nodes/jobs/invoices/next-run", f'{{"due": {int(time.time() - 7_200) * 1_000}}}')
        until("the run is overdue", lambda: all(self.value(n, "work_job_overdue") for n in ALL))

"""Three real servers, set up as by the Helm chart or by deploy/embedded.yaml. `alerts.py` and `volumes.py` get their servers from here.

Each server has a tmpfs of the size that its volume claim asks for. The servers run in new mount and network namespaces.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Self

import yaml
from ensemble import HOST, Server, free_ports
from wire import Session

DEPLOY = Path(__file__).resolve().parents[3] / "deploy"
ALL = range(3)
# Ends a test that hangs. It is no requirement for the speed of the servers.
PATIENCE = 180


def enter_namespaces(tools: list[str]) -> None:
    """Runs this script again in new namespaces, unless it is in them. Exits with 77 if they or one of the `tools` are missing."""
    if os.environ.get("IS_IN_NAMESPACES"):
        run("ip", "link", "set", "lo", "up")
        return
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    unshare = ["unshare", "--mount", "--net", *(["--map-root-user"] if os.getuid() else [])]
    if not all(map(shutil.which, ["unshare", "ip", "helm", *tools])) or subprocess.run([*unshare, "true"], check=False).returncode:
        sys.exit(77)
    os.execvpe("unshare", [*unshare, sys.executable, *sys.argv], {**os.environ, "IS_IN_NAMESPACES": "1"})


def run(*command: str | Path, cwd: Path | None = None) -> str:
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"timed out while waiting until {what}"
        time.sleep(0.1)


def fetch(port: int, path: str, data: bytes | None = None) -> str | None:
    """Returns the body of a successful response. With `data`, the request is a PUT."""
    request = urllib.request.Request(f"http://{HOST}:{port}{path}", data, method="GET" if data is None else "PUT")
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
            return response.read().decode()
    except OSError:
        return None


def stateful_set(manifests: str) -> dict[str, Any]:
    return next(item for item in yaml.safe_load_all(manifests) if item and item["kind"] == "StatefulSet")


class Deployment(ABC):
    """The servers 0, 1 and 2. Leaving the `with` block kills them, and prints their logs after a failure."""

    kind: str

    def __init__(self, program: Path, manifest: dict[str, Any]) -> None:
        self.program, self.name, self.pod = program, manifest["metadata"]["name"], manifest["spec"]["template"]
        self.container = self.pod["spec"]["containers"][0]
        self.variables = {variable["name"]: variable.get("value") for variable in self.container["env"]}
        self.metrics_path = self.pod["metadata"]["annotations"].get("prometheus.io/path", "/metrics")
        self.http_ports = free_ports(3)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.folder = Path(tempfile.mkdtemp(prefix="quorate-"))
        # The volumes are mounted below this one, so that one call unmounts them all.
        run("mount", "-t", "tmpfs", "tmpfs", self.folder)
        size = manifest["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"]
        for n in ALL:
            self.mount(self.volume(n), size.removesuffix("i"))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.kill(*self.processes)
        for n in ALL if failure else ():
            print(f"the log of {self.kind} {n}:", *self.log(n).splitlines()[-20:], sep="\n")
        run("umount", "--recursive", self.folder)
        self.folder.rmdir()

    @abstractmethod
    def command(self, n: int) -> tuple[list[str | Path], dict[str, str]]:
        """Returns the command line and the environment of a server."""

    @abstractmethod
    def data(self, n: int) -> Path:
        """Returns the directory with the files of the storage."""

    @abstractmethod
    def write(self, n: int, name: str) -> None:
        """Writes through a server, and returns once that is acknowledged."""

    def home(self, n: int) -> Path:
        return self.folder / str(n)

    def volume(self, n: int) -> Path:
        return self.home(n) / "data"

    def mount(self, path: Path, size: str) -> None:
        path.mkdir(parents=True)
        run("mount", "-t", "tmpfs", "-o", f"size={size}", "tmpfs", path)

    def log(self, n: int) -> str:
        file = self.home(n) / "log"
        return file.read_text() if file.exists() else ""

    def labels(self, n: int) -> dict[str, str]:
        """Returns the labels that the job for annotated pods gives a server's series, in Prometheus' own chart."""
        annotations = self.pod["metadata"]["annotations"]
        port = annotations["prometheus.io/port"]
        assert annotations["prometheus.io/scrape"] == "true" and int(port) in [it["containerPort"] for it in self.container["ports"]]
        of_pod = {re.sub(r"\W", "_", name): value for name, value in self.pod["metadata"]["labels"].items()}
        return {**of_pod, "job": "kubernetes-pods", "namespace": "default", "pod": f"{self.name}-{n}", "instance": f"10.0.0.{n}:{port}"}

    def start(self, *servers: int) -> None:
        for n in servers:
            command, variables = self.command(n)
            with (self.home(n) / "log").open("ab") as log:
                self.processes[n] = subprocess.Popen(command, cwd=self.home(n), env=variables, stdout=log, stderr=log)

    def kill(self, *servers: int) -> None:
        for n in servers:
            self.processes[n].kill()
        for n in servers:
            self.processes.pop(n).wait()

    def is_ready(self, n: int) -> bool:
        assert self.processes[n].poll() is None, f"server {n} has exited"
        return fetch(self.http_ports[n], self.container["readinessProbe"]["httpGet"]["path"]) is not None

    def start_until_ready(self, *servers: int) -> None:
        self.start(*servers)
        until("the running servers are ready", lambda: all(map(self.is_ready, self.processes)))

    def metrics(self, n: int) -> str | None:
        return fetch(self.http_ports[n], self.metrics_path)

    def value(self, n: int, metric: str) -> float:
        """Returns the largest value of a metric, or 0 if the server does not export it."""
        values = re.findall(rf"^{metric}(?:{{.*}})? (.*)$", self.metrics(n) or "", re.MULTILINE)
        return max(map(float, values), default=0)

    def leader_and_followers(self) -> list[int]:
        return sorted(self.processes, key=lambda n: -self.value(n, "learners"))

    def snapshot(self, n: int) -> Path:
        """Copies the volume of a server that is not writing."""
        return shutil.copytree(self.volume(n), Path(tempfile.mkdtemp(dir=self.folder)) / "snapshot")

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

    kind = "binary"

    def __init__(self, program: Path) -> None:
        super().__init__(program, stateful_set(run("helm", "template", "zk", DEPLOY / "chart")))
        self.servers = [Server(str(self.home(n)), n + 1) for n in ALL]
        self.configure(ALL)

    def configure(self, servers: Iterable[int], *more: str) -> None:
        """Writes the configurations. The lines in `more` replace the chart's settings of the same keys."""
        for n in servers:
            lines = [*self.variables["ZOO_CFG_EXTRA"].split(), f"metricsProvider.httpPort={self.http_ports[n]}", *more]
            settings = {line.split("=")[0]: line + "\n" for line in lines}
            self.servers[n].configure("".join(settings.values()), [server.line() for server in self.servers])

    def command(self, n: int) -> tuple[list[str | Path], dict[str, str]]:
        return [self.program, "server", self.servers[n].config], {}

    def data(self, n: int) -> Path:
        return self.volume(n) / "quorate"

    def session(self, n: int) -> Session:
        return Session(f"{HOST}:{self.servers[n].client}")

    def write(self, n: int, name: str) -> None:
        session = self.session(n)
        assert session.call("create", f"/{name}", b"", [(31, "world", "anyone")], 0).error == 0
        assert session.call("exists", f"/{name}").error == 0
        session.call("close")
        session.drop()


class Embedded(Deployment):
    """The example `scheduler`, with the settings of deploy/embedded.yaml."""

    kind = "embedded"

    def __init__(self, program: Path) -> None:
        super().__init__(program, stateful_set((DEPLOY / "embedded.yaml").read_text()))
        secret = os.urandom(32).hex()
        for n in ALL:
            (self.home(n) / "secret").write_text(secret)

    def command(self, n: int) -> tuple[list[str | Path], dict[str, str]]:
        addresses = [f"{HOST}:{port}" for port in self.http_ports]
        return [self.program, addresses[n], *addresses], {name: self.variables[name] for name in ("DATA_DIR", "RUST_LOG")}

    def data(self, n: int) -> Path:
        return self.home(n) / self.variables["DATA_DIR"]

    def write(self, n: int, name: str) -> None:
        until("a job is accepted", lambda: fetch(self.http_ports[n], f"/jobs/{name}", b"job") is not None)


class WorkService(Embedded):
    """The tool `work_service`, with the same settings."""

    kind = "work"

    def put(self, n: int, route: str, body: str = "") -> None:
        until(f"{route} succeeds", lambda: fetch(self.http_ports[n], route, body.encode()) is not None)

    def make_run_overdue(self) -> None:
        until("the first run is complete", lambda: self.value(0, "work_job_due_time") > time.time())
        self.put(0, "/nodes/troubles", '{"run_hangs": true}')
        until("the replicas have loaded that", lambda: all("loaded a version" in self.log(n) for n in ALL))
        self.put(0, "/nodes/jobs/invoices/next-run", f'{{"due": {int(time.time() - 7_200) * 1_000}}}')
        until("the run is overdue", lambda: all(self.value(n, "work_job_overdue") for n in ALL))

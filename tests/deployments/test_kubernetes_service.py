"""`deploy/embedded.yaml` on Kubernetes' API server and controllers, with a simulated name server and proxy.

The connections for jobs are pooled, so only a new one goes to an endpoint that is ready now. No request is retried.
"""

import random
import re
import secrets
import shutil
import time
from collections import Counter
from contextlib import contextmanager
from pathlib import Path

import yaml  # type: ignore[import-untyped]
from harness.connection_pool import ConnectionPool
from harness.kubernetes import CORE, Kubelet, api, is_rolled_out, start_control_plane
from harness.namespaces import needs_namespaces, write_hosts
from harness.pods import Runtime
from harness.sandbox import DEPLOY, sh, until
from harness.web import steady_load

MANIFEST = DEPLOY / "embedded.yaml"
SEED = "scheduler-seeds"
SET = "/apis/apps/v1/namespaces/default/statefulsets/scheduler"
BUDGET = "/apis/policy/v1/namespaces/default/poddisruptionbudgets/scheduler"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
REQUESTS_PER_SECOND = 40
# The seconds after which the name server and the proxy notice a change of the endpoints.
DNS_LAG, PROXY_LAG = 10, 2


def make_image(scheduler):
    """Copies the binary, a shell and their libraries to `root`, and returns the configuration of that image."""
    sh("mkdir -p root/usr/bin root/etc && echo 'multi on' > root/etc/host.conf && echo 'hosts: files' > root/etc/nsswitch.conf")
    for name in ("scheduler", "env"):
        copy = shutil.copy(scheduler if name == "scheduler" else sh(f"command -v {name}"), f"root/usr/bin/{name}")
        for library in re.findall(r"/\S+", sh(f"ldd {copy}")):
            sh(f"cp --parents {library} root")
    return {"User": "1000:1000", "Env": ["NO_COLOR=1"], "Entrypoint": ["env"], "Cmd": []}


class Cluster(Kubelet):
    """A kubelet with a name server and a proxy, which both follow the EndpointSlices."""

    def __init__(self, runtime):
        self.started, self.history, self.endpoints = [], [], []
        super().__init__(runtime)

    def launch(self, name, container, sources):
        fields = {"metadata.name": name, "status.podIP": self.runtime.lan.next_ip()}
        for variable in container["env"]:
            if "valueFrom" in variable:
                variable["value"] = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        values = {variable["name"]: variable["value"] for variable in container["env"]}
        command = container.get("command", ["scheduler"]) + container["args"]
        command = [re.sub(r"\$\((\w+)\)", lambda match: values[match[1]], word) for word in command]
        self.started.append(super().launch(name, container | {"args": ["--chdir", container["workingDir"], *command]}, sources))
        return self.started[-1]

    def publish(self):
        """Does nothing, because the names come from the EndpointSlices."""

    def poll(self):
        super().poll()
        self.history.append((time.monotonic(), api(SLICES)["items"]))
        self.endpoints = [(endpoint["addresses"][0], port) for endpoint, port in self.ready_endpoints("scheduler", PROXY_LAG)]
        seeds = self.ready_endpoints(SEED, DNS_LAG)
        write_hosts(Path("hosts"), [f"{endpoint['addresses'][0]} {SEED} {endpoint['hostname']}.{SEED}" for endpoint, _ in seeds])

    def ready_endpoints(self, service, lag):
        """Yields each endpoint that was ready `lag` seconds ago, with its port."""
        for part in next((slices for seen, slices in reversed(self.history) if seen < time.monotonic() - lag), []):
            if part["metadata"]["labels"]["kubernetes.io/service-name"] == service:
                yield from ((endpoint, part["ports"][0]["port"]) for endpoint in part["endpoints"] or [] if endpoint["conditions"]["ready"])

    def is_settled(self, count):
        if not is_rolled_out("scheduler", count):
            return False
        ips = {pod.ip for pod in list(self.pods.values())}
        return len(ips) == count and ips == {ip for ip, _ in self.endpoints}

    def change(self, count, **spec):
        assert api(SET, "PATCH", {"spec": {"replicas": count, **spec}})
        until(f"{count} pods get requests", lambda: self.is_settled(count))

    def logged(self, pattern):
        return re.findall(pattern, self.runtime.sandbox.log("pod-*"), re.MULTILINE)


@contextmanager
def under_load(cluster):
    """Sends jobs at a fixed rate during the block and a little longer. Checks that each job is accepted, and runs."""
    connections = ConnectionPool(lambda: "{}:{}".format(*random.choice(cluster.endpoints)))
    # The burst opens connections to all pods.
    with steady_load(REQUESTS_PER_SECOND, lambda job: connections.put(f"/jobs/{job}", b"content")[0], burst=REQUESTS_PER_SECOND) as results:
        yield
        before = len(results)
        until("further jobs are sent", lambda: len(results) > before + REQUESTS_PER_SECOND)
    assert Counter(result.result() for result in results.values()) == {202: len(results)}
    until("all jobs have run", lambda: set(results) <= set(cluster.logged(r"^job (\w+):")))


def apply_manifest():
    Path("secret/secret").write_text(secret := secrets.token_hex(32))
    assert api(f"{CORE}/secrets", "POST", {"metadata": {"name": "scheduler"}, "stringData": {"secret": secret}})
    for document in yaml.safe_load_all(MANIFEST.read_text()):
        group = CORE if document["apiVersion"] == "v1" else f"/apis/{document['apiVersion']}/namespaces/default"
        assert api(f"{group}/{document['kind'].lower()}s?fieldValidation=Strict", "POST", document)


def test_rollout_and_scaling_fail_no_request_and_run_all_jobs(sandbox):
    needs_namespaces(as_root=True)
    runtime = Runtime(sandbox, make_image(sandbox.program("examples/scheduler")))
    start_control_plane(sandbox, "endpointslice", "disruption")
    # A pod is an endpoint only if its node exists.
    assert api("/api/v1/nodes", "POST", {"metadata": {"name": "node"}})
    cluster = Cluster(runtime)
    apply_manifest()
    until("the pods have bootstrapped", lambda: cluster.is_settled(3))
    until("the budget allows one eviction", lambda: api(BUDGET)["status"]["disruptionsAllowed"] == 1)
    assert all(pod.passes("livenessProbe") for pod in cluster.started)
    with under_load(cluster):
        cluster.change(3, template={"metadata": {"annotations": {"restarted": "once"}}})
    assert len(cluster.started) == 6
    cluster.change(0)
    cluster.change(3)
    with under_load(cluster):
        cluster.change(6)
    with under_load(cluster):
        cluster.change(3)
    assert Counter(pod.process.poll() for pod in cluster.started) == {0: 9, None: 3}, "a pod has not stopped cleanly"
    directories = {path.resolve() for path in Path().glob("volume-*/*")}
    assert len(directories) == 6, f"a pod has not returned to its directory: {directories}"
    warnings = cluster.logged(r"^\S+ +(?:WARN|ERROR) .*")
    print(f"{len(warnings)} warnings", *warnings[:20], sep="\n")

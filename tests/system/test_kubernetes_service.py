#!/usr/bin/env python3
"""Runs `deploy/embedded.yaml` on Kubernetes' API server and controllers. This script plays the kubelet, the name server and the proxy.

    tests/system/test_kubernetes_service.py target/debug/examples/scheduler

Jobs are sent during a rollout and scaling. Their connections are pooled, so only a new one goes to an endpoint that is ready now.
No request may fail, and none is retried. Needs root, etcd, kube-apiserver,
kube-controller-manager, openssl, iproute2, kazoo and PyYAML. Everything runs in a network of its own. Without namespaces, exits with 77.
"""

import json
import random
import re
import secrets
import shutil
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import test_chart as chart
import yaml  # type: ignore[import-untyped]
from harness.connection_pool import ConnectionPool
from test_chart import DEPLOY, Pod, sh, until
from test_kubernetes_chart import CORE, Kubelet, api, start_control_plane

MANIFEST = DEPLOY / "embedded.yaml"
SEED = "scheduler-seeds"
SET = "/apis/apps/v1/namespaces/default/statefulsets/scheduler"
BUDGET = "/apis/policy/v1/namespaces/default/poddisruptionbudgets/scheduler"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
REQUESTS_PER_SECOND = 40
# The seconds after which the name server and the proxy notice a change of the endpoints.
DNS_LAG, PROXY_LAG = 10, 2


def make_image(scheduler):
    """Copies the binary, a shell and their libraries into the root directory of the pods."""
    sh("mkdir -p root/usr/bin root/etc && echo 'multi on' > root/etc/host.conf && echo 'hosts: files' > root/etc/nsswitch.conf")
    for name in ("scheduler", "env"):
        copy = shutil.copy(scheduler if name == "scheduler" else sh(f"command -v {name}"), f"root/usr/bin/{name}")
        for library in re.findall(r"/\S+", sh(f"ldd {copy}")):
            sh(f"cp --parents {library} root")
    Path("image.json").write_text(json.dumps({"User": "1000:1000", "Env": ["NO_COLOR=1"], "Entrypoint": ["env"], "Cmd": []}))


class Cluster(Kubelet):
    """A kubelet with a name server and a proxy, which both follow the EndpointSlices."""

    def __init__(self):
        self.started, self.history, self.endpoints = [], [], []
        super().__init__()

    def launch(self, name, ip, container, sources):
        fields = {"metadata.name": name, "status.podIP": ip}
        for variable in container["env"]:
            if "valueFrom" in variable:
                variable["value"] = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        values = {variable["name"]: variable["value"] for variable in container["env"]}
        command = container.get("command", ["scheduler"]) + container["args"]
        command = [re.sub(r"\$\((\w+)\)", lambda match: values[match[1]], word) for word in command]
        self.started.append(Pod(name, ip, container | {"args": ["--chdir", container["workingDir"], *command]}, sources))
        return self.started[-1]

    def publish(self):
        """Does nothing, because the names come from the EndpointSlices."""

    def poll(self):
        super().poll()
        self.history.append((time.monotonic(), api(SLICES)["items"]))
        self.endpoints = [(endpoint["addresses"][0], port) for endpoint, port in self.ready_endpoints("scheduler", PROXY_LAG)]
        seeds = self.ready_endpoints(SEED, DNS_LAG)
        hosts = "".join(f"{endpoint['addresses'][0]} {SEED} {endpoint['hostname']}.{SEED}\n" for endpoint, _ in seeds)
        # The pods have mounted this file, and must never see it truncated.
        with open("hosts", "r+") as file:
            file.write(hosts.ljust(1000, "\n"))

    def ready_endpoints(self, service, lag):
        """Yields each endpoint that was ready `lag` seconds ago, with its port."""
        for part in next((slices for seen, slices in reversed(self.history) if seen < time.monotonic() - lag), []):
            if part["metadata"]["labels"]["kubernetes.io/service-name"] == service:
                yield from ((endpoint, part["ports"][0]["port"]) for endpoint in part["endpoints"] or [] if endpoint["conditions"]["ready"])

    def is_settled(self, count):
        state = api(SET)
        status, ips = state["status"], {pod.ip for pod in list(self.pods.values())}
        is_rolled = (status.get("observedGeneration"), status.get("updatedReplicas", 0)) == (state["metadata"]["generation"], count)
        return is_rolled and len(ips) == count and ips == {ip for ip, _ in self.endpoints}

    def change(self, count, **spec):
        assert api(SET, "PATCH", {"spec": {"replicas": count, **spec}})
        until(f"{count} pods get requests", lambda: self.is_settled(count))


def logged(pattern):
    return [match for log in sorted(Path().glob("log-*")) for match in re.findall(pattern, log.read_text(), re.MULTILINE)]


@contextmanager
def under_load(cluster, what):
    """Sends jobs at a fixed rate during the block and a little longer. Checks that each job is accepted, and runs."""
    answers, is_done, began = {}, threading.Event(), time.monotonic()
    connections = ConnectionPool(lambda: "{}:{}".format(*random.choice(cluster.endpoints)))

    def send():
        while not is_done.wait(max(0, began + len(answers) / REQUESTS_PER_SECOND - time.monotonic())):
            job = secrets.token_hex(8)
            answers[job] = pool.submit(connections.put, f"/jobs/{job}", b"content")

    with ThreadPoolExecutor(200) as pool:
        sender = pool.submit(send)
        try:
            # A burst opens connections to all pods.
            for job in [secrets.token_hex(8) for _ in range(REQUESTS_PER_SECOND)]:
                answers[job] = pool.submit(connections.put, f"/jobs/{job}", b"content")
            yield
            before = len(answers)
            until("further jobs are sent", lambda: len(answers) > before + REQUESTS_PER_SECOND)
        finally:
            is_done.set()
            sender.result()
    statuses = Counter(answer.result()[0] for answer in answers.values())
    print(f"{what}: {dict(statuses)} on {connections.opened} connections in {time.monotonic() - began:.0f} s", flush=True)
    assert set(statuses) == {202}, f"{what}: requests have failed"
    until("all jobs have run", lambda: set(answers) <= set(logged(r"^job (\w+):")))


def apply_manifest():
    Path("secret/secret").write_text(secret := secrets.token_hex(32))
    assert api(f"{CORE}/secrets", "POST", {"metadata": {"name": "scheduler"}, "stringData": {"secret": secret}})
    for document in yaml.safe_load_all(MANIFEST.read_text()):
        group = CORE if document["apiVersion"] == "v1" else f"/apis/{document['apiVersion']}/namespaces/default"
        assert api(f"{group}/{document['kind'].lower()}s?fieldValidation=Strict", "POST", document)


def run():
    chart.prepare()
    start_control_plane("endpointslice", "disruption")
    # A pod is an endpoint only if its node exists.
    assert api("/api/v1/nodes", "POST", {"metadata": {"name": "node"}})
    cluster = Cluster()
    apply_manifest()
    until("the pods have bootstrapped", lambda: cluster.is_settled(3))
    until("the budget allows one eviction", lambda: api(BUDGET)["status"]["disruptionsAllowed"] == 1)
    assert all(pod.passes("livenessProbe") for pod in cluster.started)
    with under_load(cluster, "rollout"):
        cluster.change(3, template={"metadata": {"annotations": {"restarted": "once"}}})
    assert len(cluster.started) == 6
    cluster.change(0)
    cluster.change(3)
    with under_load(cluster, "3 to 6, after a stop of all pods"):
        cluster.change(6)
    with under_load(cluster, "6 to 3"):
        cluster.change(3)
    assert Counter(pod.process.poll() for pod in cluster.started) == {0: 9, None: 3}, "a pod has not stopped cleanly"
    directories = {path.resolve() for path in Path().glob("volume-*/*")}
    assert len(directories) == 6, f"a pod has not returned to its directory: {directories}"
    warnings = logged(r"^\S+ +(?:WARN|ERROR) .*")
    print(f"{len(warnings)} warnings", *warnings[:20], sep="\n")


if __name__ == "__main__":
    binary = Path(sys.argv[1]).resolve()
    chart.main(run, lambda: make_image(binary))

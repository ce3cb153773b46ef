"""Kubernetes' real API server and controllers, with a simulated scheduler and kubelet."""

import json
import ssl
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from harness.namespaces import Lan, write_hosts
from harness.pods import DOMAIN, Json, Pod, Runtime
from harness.sandbox import Sandbox, needs, sh, until

API = "https://127.0.0.1:6443"
CORE = "/api/v1/namespaces/default"


def api(path: str, method: str = "GET", body: Json | None = None) -> Any:
    """Returns the JSON of a response, or `None` if the object or the server is not there."""
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": "Bearer test", "Content-Type": kind}
    request = urllib.request.Request(API + path, json.dumps(body).encode() if body else None, headers, method=method)
    handlers = [urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile="api.crt"))]
    try:
        with urllib.request.build_opener(*handlers).open(request, timeout=60) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        assert error.code in (404, 409, 503), f"{method} {path}: {error.read()!r}"
    except OSError:
        pass
    return None


def start_control_plane(sandbox: Sandbox, *more_controllers: str) -> None:
    """Starts the API server and the controllers, and writes `kubeconfig`. The ports are fixed, so a `Lan` must exist already."""
    needs("etcd", "kube-apiserver", "kube-controller-manager", "openssl")
    sh("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext subjectAltName=IP:127.0.0.1 -keyout api.key -out api.crt")
    Path("tokens").write_text("test,admin,1,system:masters\n")
    config = {
        "clusters": [{"name": "test", "cluster": {"server": API, "certificate-authority": "api.crt"}}],
        "users": [{"name": "test", "user": {"token": "test"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    Path("kubeconfig").write_text(json.dumps({"apiVersion": "v1", "kind": "Config", **config}))
    sandbox.start("etcd", "etcd", "--data-dir", "etcd")
    flags = (
        f"--etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address {Lan.OWN_IP} "
        "--tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens --service-cluster-ip-range 10.10.0.0/24 "
        "--service-account-issuer test --service-account-key-file api.key --service-account-signing-key-file api.key"
    )
    sandbox.start("api", "kube-apiserver", *flags.split())
    until("the API server runs", lambda: api(CORE))
    controllers = ",".join(["statefulset,job,garbagecollector,serviceaccount,pvc-protection,root-ca-cert-publisher", *more_controllers])
    flags = f"--kubeconfig kubeconfig --leader-elect=false --secure-port 0 --controllers {controllers}"
    sandbox.start("controllers", "kube-controller-manager", *flags.split())
    until("the controllers run", lambda: api(f"{CORE}/serviceaccounts/default") and api(f"{CORE}/configmaps/kube-root-ca.crt"))


def is_rolled_out(stateful_set: str, count: int) -> bool:
    state = api(f"/apis/apps/v1/namespaces/default/statefulsets/{stateful_set}")
    status = state["status"]
    return (status.get("observedGeneration"), status.get("updatedReplicas", 0)) == (state["metadata"]["generation"], count)


def volume_of(claim: str) -> str:
    """Returns the directory of a volume claim, or an empty string if the claim does not exist."""
    found = api(f"{CORE}/persistentvolumeclaims/{claim}")
    return f"volume-{found['metadata']['uid']}" if found else ""


class Kubelet:
    """Runs the pods of the API server, and reports their state."""

    def __init__(self, runtime: Runtime) -> None:
        self.runtime = runtime
        self.pods: dict[str, Pod] = {}
        self.stopping: set[Pod] = set()
        # The IP address of each pod that is ready.
        self.ready: dict[str, str] = {}
        self.next_probe: dict[str, float] = {}
        # The pods that no node takes.
        self.unschedulable: set[str] = set()
        runtime.sandbox.repeat(self.poll, 0.2)

    def poll(self) -> None:
        listed = {pod["metadata"]["name"]: pod for pod in api(f"{CORE}/pods")["items"]}
        for name, pod in listed.items():
            self.synchronise(pod, name)
        # A pod that has exited is deleted without its kubelet.
        for name in set(self.pods) - set(listed):
            del self.pods[name]

    def synchronise(self, pod: Json, name: str) -> None:
        path, running = f"{CORE}/pods/{name}", self.pods.get(name)
        if "deletionTimestamp" in pod["metadata"]:
            self.ready.pop(name, None)
            if running and running.process.poll() is None:
                if running not in self.stopping:
                    self.stopping.add(running)
                    running.terminate()
                return
            self.pods.pop(name, None)
            self.publish()
            api(path, "DELETE", {"gracePeriodSeconds": 0, "preconditions": {"uid": pod["metadata"]["uid"]}})
        elif "nodeName" not in pod["spec"]:
            if name not in self.unschedulable:
                api(f"{path}/binding", "POST", {"metadata": {"name": name}, "target": {"name": "node"}})
        elif not running:
            self.start(pod, name)
        elif running.process.poll() is not None:
            assert pod["spec"]["restartPolicy"] == "Never", f"the container of {name} has exited"
            api(f"{path}/status", "PATCH", {"status": {"phase": "Failed" if running.process.returncode else "Succeeded"}})
        elif "readinessProbe" in running.container and time.monotonic() > self.next_probe.get(name, 0):
            self.next_probe[name] = time.monotonic() + running.container["readinessProbe"]["periodSeconds"]
            is_ready = running.passes("readinessProbe")
            if is_ready != (name in self.ready):
                if is_ready:
                    self.ready[name] = running.ip
                else:
                    del self.ready[name]
                api(f"{path}/status", "PATCH", {"status": {"conditions": [{"type": "Ready", "status": str(is_ready)}]}})

    def start(self, pod: Json, name: str) -> None:
        [container], sources = pod["spec"]["containers"], {}
        for volume in pod["spec"]["volumes"]:
            if "persistentVolumeClaim" in volume:
                sources[volume["name"]] = volume_of(volume["persistentVolumeClaim"]["claimName"])
            elif "secret" in volume:
                assert api(f"{CORE}/secrets/{volume['secret']['secretName']}")
                sources[volume["name"]] = "secret"
        for variable in container["env"]:
            if key := variable.get("valueFrom", {}).get("configMapKeyRef"):
                variable["value"] = api(f"{CORE}/configmaps/{key['name']}")["data"][key["key"]]
        self.pods[name] = self.launch(name, container, sources)
        self.publish()
        api(f"{CORE}/pods/{name}/status", "PATCH", {"status": {"phase": "Running", "podIP": self.pods[name].ip}})

    def launch(self, name: str, container: Json, sources: dict[str, str]) -> Pod:
        return Pod(self.runtime, name, container, sources)

    def publish(self) -> None:
        write_hosts(Path("hosts"), [f"{pod.ip} {name}.{DOMAIN}" for name, pod in self.pods.items()])

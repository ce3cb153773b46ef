#!/usr/bin/env python3
"""Runs the Helm chart on Kubernetes' API server and controllers, with Prometheus. This script plays the scheduler and the kubelet.

    tests/system/test_kubernetes_chart.py IMAGE [--max-pause SECONDS]

A client writes all the time. Needs what `chart.py` needs, and etcd, kube-apiserver, kube-controller-manager and a Prometheus that
can discover pods. Everything runs in a network of its own. Without namespaces, exits with 77.
"""

import argparse
import base64
import itertools
import json
import os
import random
import signal
import ssl
import subprocess
import sys
import threading
import time
import traceback
import urllib.error
import urllib.request
from pathlib import Path

import test_chart as chart
from kazoo.client import KazooClient
from test_chart import DEPLOY, DOMAIN, Pod, sh, until

API = "https://127.0.0.1:6443"
CORE = "/api/v1/namespaces/default"
ZOOKEEPER_DATA = DEPLOY.parent / "crates/zookeeper/fixtures/3.8/zookeeper/version-2"

# The job for annotated pods that Prometheus' own chart has, as far as it matters here.
PROMETHEUS = f"""
global: {{scrape_interval: 2s, evaluation_interval: 2s}}
rule_files: [{DEPLOY}/monitoring/alerts.yaml]
scrape_configs:
  - job_name: kubernetes-pods
    kubernetes_sd_configs: [{{role: pod, kubeconfig_file: kubeconfig}}]
    relabel_configs:
      - {{action: keep, source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape], regex: "true"}}
      - source_labels: [__meta_kubernetes_pod_ip, __meta_kubernetes_pod_annotation_prometheus_io_port]
        separator: ":"
        target_label: __address__
      - {{action: labelmap, regex: __meta_kubernetes_pod_label_(.+)}}
      - {{source_labels: [__meta_kubernetes_namespace], target_label: namespace}}
      - {{source_labels: [__meta_kubernetes_pod_name], target_label: pod}}
"""


def fetch(url, method="GET", body=None):
    """Returns the JSON of an answer, or `None` if the object or the server is not there."""
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    request = urllib.request.Request(url, body and json.dumps(body).encode(), {"Authorization": "Bearer test", "Content-Type": kind})
    request.method = method
    handlers = [urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile="api.crt"))]
    try:
        with urllib.request.build_opener(*handlers).open(request, timeout=60) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as error:
        assert error.code in (404, 409, 503), f"{method} {url}: {error.read()!r}"
    except OSError:
        pass
    return None


def api(path, method="GET", body=None):
    return fetch(API + path, method, body)


def spawn(command):
    with open(f"output-{command.split()[0]}", "ab") as log:
        subprocess.Popen(command.split(), stdout=log, stderr=log)


def abandon(client):
    """Stops a client without waiting for it. It may be dialling a pod that has gone."""
    threading.Thread(target=client.stop, daemon=True).start()


def start_control_plane(*more_controllers):
    sh("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext subjectAltName=IP:127.0.0.1 -keyout api.key -out api.crt 2>&1")
    Path("tokens").write_text("test,admin,1,system:masters\n")
    config = {
        "clusters": [{"name": "test", "cluster": {"server": API, "certificate-authority": "api.crt"}}],
        "users": [{"name": "test", "user": {"token": "test"}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    Path("kubeconfig").write_text(json.dumps({"apiVersion": "v1", "kind": "Config", **config}))
    os.environ.update(KUBECONFIG=str(Path("kubeconfig").resolve()), NO_PROXY="*", no_proxy="*")
    spawn("etcd --data-dir etcd")
    spawn(
        "kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 10.9.0.254 "
        "--tls-cert-file api.crt --tls-private-key-file api.key --token-auth-file tokens --service-cluster-ip-range 10.10.0.0/24 "
        "--service-account-issuer test --service-account-key-file api.key --service-account-signing-key-file api.key"
    )
    until("the API server runs", lambda: api("/api/v1/namespaces/default"))
    controllers = ",".join(["statefulset,job,garbagecollector,serviceaccount,pvc-protection,root-ca-cert-publisher", *more_controllers])
    spawn(f"kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --controllers {controllers}")
    until("the controllers run", lambda: api(f"{CORE}/serviceaccounts/default") and api(f"{CORE}/configmaps/kube-root-ca.crt"))


def create_peer_secret():
    files = {name: base64.b64encode(Path("secret", name).read_bytes()).decode() for name in os.listdir("secret")}
    assert api(f"{CORE}/secrets", "POST", {"metadata": {"name": "peers"}, "data": files})


def start_prometheus():
    Path("prometheus.yaml").write_text(PROMETHEUS)
    spawn("prometheus --config.file prometheus.yaml --web.listen-address 127.0.0.1:9090")


class Kubelet:
    """Runs the pods of the API server, and reports their state."""

    def __init__(self):
        self.pods, self.stopping, self.ready, self.probed = {}, set(), {}, {}
        # The pods that no node takes.
        self.unschedulable = set()
        self.addresses = (f"10.9.0.{number}" for number in itertools.count(1))
        threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        try:
            while True:
                self.poll()
                time.sleep(0.2)
        except Exception:  # noqa: BLE001 - any failure here must end the test
            traceback.print_exc()
            os._exit(1)

    def poll(self):
        listed = {pod["metadata"]["name"]: pod for pod in api(f"{CORE}/pods")["items"]}
        for name, pod in listed.items():
            self.synchronise(pod, name)
        # A pod that has ended is deleted without its kubelet.
        for name in set(self.pods) - set(listed):
            del self.pods[name]

    def synchronise(self, pod, name):
        path, running = f"{CORE}/pods/{name}", self.pods.get(name)
        if "deletionTimestamp" in pod["metadata"]:
            self.ready.pop(name, None)
            if running and running.process.poll() is None:
                if running not in self.stopping:
                    self.stopping.add(running)
                    os.kill(running.pid(), signal.SIGTERM)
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
            assert pod["spec"]["restartPolicy"] == "Never", f"the container of {name} has ended"
            api(f"{path}/status", "PATCH", {"status": {"phase": "Failed" if running.process.returncode else "Succeeded"}})
        elif "readinessProbe" in running.container and time.monotonic() > self.probed.get(name, 0):
            self.probed[name] = time.monotonic() + running.container["readinessProbe"]["periodSeconds"]
            is_ready = bool(running.passes("readinessProbe"))
            if is_ready != (name in self.ready):
                self.ready.update({name: running.ip}) if is_ready else self.ready.pop(name)
                api(f"{path}/status", "PATCH", {"status": {"conditions": [{"type": "Ready", "status": str(is_ready)}]}})

    def start(self, pod, name):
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
        self.pods[name] = self.launch(name, next(self.addresses), container, sources)
        self.publish()
        api(f"{CORE}/pods/{name}/status", "PATCH", {"status": {"phase": "Running", "podIP": self.pods[name].ip}})

    def launch(self, name, ip, container, sources):
        return Pod(name, ip, container, sources)

    def publish(self):
        Path("hosts").write_text("".join(f"{pod.ip} {name}.{DOMAIN}\n" for name, pod in self.pods.items()))

    def client(self):
        """Connects to a pod that is ready, as the service would."""
        client = KazooClient(f"{random.choice(list(self.ready.values()))}:2181", timeout=10)
        if not client.start_async().wait(0.5):
            abandon(client)
            raise TimeoutError
        return client

    def execute(self, name, arguments):
        """Stands for `kubectl exec`."""
        return sh(f"nsenter -t {self.pods[name].pid()} --net --uts --root -S 1000 -G 1000 quorate {arguments}")


def volume_of(claim):
    found = api(f"{CORE}/persistentvolumeclaims/{claim}")
    return found and "volume-" + found["metadata"]["uid"]


def helm(command, values):
    """Returns the error, or nothing if the command succeeds."""
    arguments = ["helm", *command.split(), "zk", DEPLOY / "chart", "--set", f"peerTlsSecret=peers,{values}"]
    done = subprocess.run(arguments, capture_output=True, text=True, check=False)
    return done.stderr if done.returncode else ""


def critical_alerts():
    alerts = fetch("http://127.0.0.1:9090/api/v1/alerts")["data"]["alerts"]
    return {alert["labels"]["alertname"] for alert in alerts if (alert["state"], alert["labels"]["severity"]) == ("firing", "critical")}


class Scenario:
    def __init__(self, max_pause):
        self.kubelet, self.max_pause = Kubelet(), max_pause
        # The path and the time of each acknowledged write, and the paths that a restore may have lost.
        self.writes, self.excused = [], set()
        threading.Thread(target=self.write_always, daemon=True).start()

    def write_always(self):
        for attempt in itertools.count():
            client = None
            try:
                client = self.kubelet.client()
                for number in itertools.count():
                    assert client.connected
                    self.writes.append((client.create_async(f"/{attempt}-{number}").get(timeout=1), time.monotonic()))
                    time.sleep(0.05)
            except Exception:  # noqa: BLE001 - every failure means: connect to the pods of now
                if client:
                    abandon(client)
                time.sleep(0.05)

    def is_settled(self, count):
        state = api("/apis/apps/v1/namespaces/default/statefulsets/zk")
        status, pods = state["status"], list(self.kubelet.pods.values())
        is_rolled = (status.get("observedGeneration"), status.get("updatedReplicas")) == (state["metadata"]["generation"], count)
        if not is_rolled or not len(pods) == len(self.kubelet.ready) == count:
            return False
        texts = [pod.get("metrics", "/metrics").decode() for pod in pods]
        return all(f"\nquorum_size {count}\n" in text for text in texts) and f"\nsynced_followers {count - 1}\n" in "".join(texts)

    def step(self, what, count, action, may_pause=False):
        first = max(len(self.writes) - 1, 0)
        error = action()
        assert not error, error
        until(f"{count} pods vote", lambda: self.is_settled(count))
        before = len(self.writes)
        until("writes succeed", lambda: len(self.writes) > before + 1)
        writes, client = list(self.writes), until("a client connects", self.try_client)
        client.sync("/")
        lost = {path for path, _ in writes} - self.excused - {f"/{name}" for name in client.get_children("/")}
        client.stop()
        pause = max(later - earlier for (_, earlier), (_, later) in itertools.pairwise(writes[first:]))
        print(f"{what}: {len(writes)} writes so far, longest pause {pause:.1f} s", flush=True)
        assert not lost, f"{what}: lost {lost}"
        assert may_pause or pause <= self.max_pause

    def try_client(self):
        try:
            return self.kubelet.client()
        except Exception:  # noqa: BLE001 - the caller tries again
            return None

    def delete_pods(self, *numbers):
        old = {self.kubelet.pods.get(f"zk-{number}") for number in numbers}
        for number in numbers:
            api(f"{CORE}/pods/zk-{number}", "DELETE")
        until("the pods have gone", lambda: not old & set(self.kubelet.pods.values()))

    def lose_volume(self):
        old = volume_of("data-zk-1")
        api(f"{CORE}/persistentvolumeclaims/data-zk-1", "DELETE")
        self.kubelet.unschedulable = {"zk-1"}
        self.delete_pods(1)
        until("there is a new claim", lambda: volume_of("data-zk-1") not in (old, None))
        self.kubelet.unschedulable = set()

    def pause(self, count, is_paused):
        assert not helm("upgrade --reuse-values", f"paused={str(is_paused).lower()}")
        self.delete_pods(*range(count))
        if is_paused:
            self.until_paused(count)

    def until_paused(self, count):
        pods = self.kubelet.pods
        until("the pods wait", lambda: len(pods) == count and all(pod.passes("livenessProbe") for pod in list(pods.values())))

    def restore(self):
        kept = len(self.writes)
        self.kubelet.execute("zk-2", "backup /conf/zoo.cfg - > backup")
        self.pause(3, True)
        self.excused = {path for path, _ in self.writes[kept:]}
        until("an alert fires while all servers are down", lambda: critical_alerts() == {"QuorateNoQuorum"})
        for number in range(3):
            self.kubelet.execute(f"zk-{number}", "move-away /conf/zoo.cfg")
        self.kubelet.execute("zk-0", "restore /conf/zoo.cfg - < backup")
        self.pause(3, False)

    def check_alerts(self):
        scraped = "http://127.0.0.1:9090/api/v1/query?query=count(serving==1)"
        until("Prometheus scrapes three servers", lambda: [row["value"][1] for row in fetch(scraped)["data"]["result"]] == ["3"])
        until("no alert fires", lambda: not critical_alerts())
        self.kubelet.unschedulable = {"zk-0", "zk-1", "zk-2"}
        self.delete_pods(1, 2)
        until("an alert fires without a quorum", lambda: critical_alerts() == {"QuorateNoQuorum"})
        self.delete_pods(0)
        until("an alert fires without pods", lambda: "QuorateNoServers" in critical_alerts())
        self.kubelet.unschedulable = set()

    def move_in(self):
        """Installs the chart again, on claims that ZooKeeper has left."""
        sh("helm uninstall zk")
        until("the pods have gone", lambda: not self.kubelet.pods)
        for number in range(3):
            sh(f"cd {volume_of(f'data-zk-{number}')} && rm -r quorate* && cp -r {ZOOKEEPER_DATA} . && chown -R 1000 .")
        assert not helm("install", "paused=true,founded=true")
        self.until_paused(3)
        assert "no problems" in self.kubelet.execute("zk-1", "check /conf/zoo.cfg")
        assert "Imported" in self.kubelet.execute("zk-1", "import /conf/zoo.cfg")
        self.excused = {path for path, _ in self.writes}
        self.pause(3, False)


def run():
    parser = argparse.ArgumentParser()
    parser.add_argument("image")
    parser.add_argument("--max-pause", type=float, default=float("inf"))
    max_pause = parser.parse_args().max_pause
    chart.prepare()
    start_control_plane()
    create_peer_secret()
    start_prometheus()
    test = Scenario(max_pause)

    def upgrade(values):
        return lambda: helm("upgrade --reuse-values", values)

    assert "never start" in helm("install", "founded=true")
    test.step("install", 3, lambda: helm("install", "replicas=3"))
    test.step("rolling restart", 3, upgrade("founded=true"))
    test.step("3 to 5", 5, upgrade("replicas=5"))
    assert "no quorum" in upgrade("replicas=2")()
    test.step("5 to 3", 3, upgrade("replicas=3"))
    test.step("3 to 5, on the old volumes", 5, upgrade("replicas=5"))
    test.step("a lost volume", 5, test.lose_volume)
    test.step("5 to 3 again", 3, upgrade("replicas=3"))
    test.step("backup and restore", 3, test.restore, may_pause=True)
    test.step("alerts", 3, test.check_alerts, may_pause=True)
    test.step("import from ZooKeeper's volumes", 3, test.move_in, may_pause=True)
    imported = {line.split()[0] for line in (ZOOKEEPER_DATA.parents[1] / "nodes").read_text().splitlines()}
    assert imported & {f"/{name}" for name in until("a client connects", test.try_client).get_children("/")} - {"/zookeeper"}


if __name__ == "__main__":
    chart.main(run, lambda: chart.unpack(sys.argv[1], checks_size=False))

"""The Helm chart on Kubernetes' API server and controllers, with a Prometheus that discovers the pods. A client writes all the time."""

import base64
import itertools
import json
import random
import subprocess
import threading
import time
from contextlib import suppress
from pathlib import Path

from harness.kubernetes import CORE, Kubelet, api, is_rolled_out, start_control_plane, volume_of
from harness.pods import Runtime, all_vote, issue_peer_certificate, unpack
from harness.sandbox import DEPLOY, ROOT, needs, sh, until
from harness.web import fetch
from kazoo.client import KazooClient

# The seconds for which writes may pause, unless the whole ensemble is down.
MAX_PAUSE = 3
ZOOKEEPER_DATA = ROOT / "crates/zookeeper/fixtures/3.8/zookeeper/version-2"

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


def abandon(client):
    """Stops a client without waiting for it. It may be dialling a pod that has gone."""
    threading.Thread(target=client.stop, daemon=True).start()


def create_peer_secret():
    issue_peer_certificate()
    files = {file.name: base64.b64encode(file.read_bytes()).decode() for file in Path("secret").iterdir()}
    assert api(f"{CORE}/secrets", "POST", {"metadata": {"name": "peers"}, "data": files})


def prometheus(path):
    return json.loads(fetch(f"http://127.0.0.1:9090/api/v1/{path}", timeout=60))["data"]


def helm(command, values):
    """Returns the error, or nothing if the command succeeds."""
    arguments = ["helm", "--kubeconfig", "kubeconfig", *command.split(), "zk", DEPLOY / "chart", "--set", f"peerTlsSecret=peers,{values}"]
    done = subprocess.run(arguments, capture_output=True, text=True, check=False)
    return done.stderr if done.returncode else ""


def critical_alerts():
    alerts = prometheus("alerts")["alerts"]
    return {alert["labels"]["alertname"] for alert in alerts if (alert["state"], alert["labels"]["severity"]) == ("firing", "critical")}


class Scenario:
    def __init__(self, runtime):
        self.kubelet, self.sandbox = Kubelet(runtime), runtime.sandbox
        # The path and the time of each acknowledged write, and the paths that a restore may have lost.
        self.writes, self.excused = [], set()
        self.paths = (f"/{number}" for number in itertools.count())
        self.sandbox.repeat(self.write_until_failure, 0.05)

    def try_client(self):
        """Connects to a pod that is ready, as the service would."""
        if ready := list(self.kubelet.ready.values()):
            client = KazooClient(f"{random.choice(ready)}:2181", timeout=10)
            if client.start_async().wait(0.5):
                return client
            abandon(client)
        return None

    def write_until_failure(self):
        if client := self.try_client():
            # After any failure, the next call connects to the pods that exist then.
            with suppress(Exception):
                while client.connected and not self.sandbox.is_closing.is_set():
                    self.writes.append((client.create_async(next(self.paths)).get(timeout=1), time.monotonic()))
                    time.sleep(0.05)
            abandon(client)

    def is_settled(self, count):
        if not is_rolled_out("zk", count):
            return False
        pods = list(self.kubelet.pods.values())
        return len(pods) == len(self.kubelet.ready) == count and all_vote(pods)

    def quorate(self, number, arguments):
        return self.kubelet.pods[f"zk-{number}"].execute(f"quorate {arguments}")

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
        print(f"{what}: {len(writes)} writes so far, longest pause {pause:.1f} s")
        assert not lost, f"{what}: lost {lost}"
        assert may_pause or pause <= MAX_PAUSE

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
        until("there is a new claim", lambda: volume_of("data-zk-1") not in (old, ""))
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
        self.quorate(2, "backup /conf/zoo.cfg - > backup")
        self.pause(3, True)
        self.excused = {path for path, _ in self.writes[kept:]}
        until("an alert fires while all servers are down", lambda: critical_alerts() == {"QuorateNoQuorum"})
        for number in range(3):
            self.quorate(number, "move-away /conf/zoo.cfg")
        self.quorate(0, "restore /conf/zoo.cfg - < backup")
        self.pause(3, False)

    def check_alerts(self):
        scraped = "query?query=count(serving==1)"
        until("Prometheus scrapes three servers", lambda: [row["value"][1] for row in prometheus(scraped)["result"]] == ["3"])
        until("no alert fires", lambda: not critical_alerts())
        self.kubelet.unschedulable = {"zk-0", "zk-1", "zk-2"}
        self.delete_pods(1, 2)
        until("an alert fires without a quorum", lambda: critical_alerts() == {"QuorateNoQuorum"})
        self.delete_pods(0)
        until("an alert fires without pods", lambda: "QuorateNoServers" in critical_alerts())
        self.kubelet.unschedulable = set()

    def move_in(self):
        """Installs the chart again, on claims that ZooKeeper has left."""
        sh("helm --kubeconfig kubeconfig uninstall zk")
        until("the pods have gone", lambda: not self.kubelet.pods)
        for number in range(3):
            sh(f"cd {volume_of(f'data-zk-{number}')} && rm -r quorate* && cp -r {ZOOKEEPER_DATA} . && chown -R 1000 .")
        assert not helm("install", "paused=true,founded=true")
        self.until_paused(3)
        assert "no problems" in self.quorate(1, "check /conf/zoo.cfg")
        assert "Imported" in self.quorate(1, "import /conf/zoo.cfg")
        self.excused = {path for path, _ in self.writes}
        self.pause(3, False)


def test_writes_survive_scaling_a_lost_volume_a_restore_an_outage_and_an_import(sandbox, pytestconfig):
    needs("helm", "prometheus")
    runtime = Runtime(sandbox, unpack(pytestconfig.option.image))
    start_control_plane(sandbox)
    create_peer_secret()
    Path("prometheus.yaml").write_text(PROMETHEUS)
    sandbox.start("prometheus", "prometheus", "--config.file", "prometheus.yaml", "--web.listen-address", "127.0.0.1:9090")
    test = Scenario(runtime)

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

"""The image with the settings that the Helm chart renders, under a simulated StatefulSet. `test_kubernetes_chart.py` has the real one."""

import re
import time
from contextlib import suppress
from pathlib import Path

import pytest
import yaml  # type: ignore[import-untyped]
from harness.namespaces import write_hosts
from harness.pods import DOMAIN, Pod, Runtime, all_vote, issue_peer_certificate, unpack
from harness.sandbox import DEPLOY, ROOT, needs, sh, until
from kazoo.client import KazooClient


class StatefulSet:
    def __init__(self, runtime):
        self.runtime, self.pods, self.container = runtime, {}, None

    def start(self, ordinal):
        self.pods[ordinal] = Pod(self.runtime, f"zk-{ordinal}", self.container, {"data": f"volume-{ordinal}", "peer-tls": "secret"})
        # The name resolves only after the process has started.
        time.sleep(0.3)
        self.publish()

    def stop(self, ordinal):
        pod = self.pods.pop(ordinal)
        pod.terminate()
        assert pod.process.wait(30) == 0
        self.publish()

    def publish(self):
        write_hosts(Path("hosts"), [f"{pod.ip} zk-{ordinal}.{DOMAIN}" for ordinal, pod in self.pods.items()])

    def apply(self, values):
        """Scales, and then replaces the outdated pods from the last to the first, each after the one before is ready."""
        documents = yaml.safe_load_all(sh(f"helm template zk {DEPLOY}/chart --set peerTlsSecret=peers,{values}"))
        spec = next(document for document in documents if document["kind"] == "StatefulSet")["spec"]
        [self.container], wanted = spec["template"]["spec"]["containers"], range(spec["replicas"])
        for ordinal in set(self.pods) - set(wanted):
            self.stop(ordinal)
        for ordinal in set(wanted) - set(self.pods):
            self.start(ordinal)
        for ordinal in reversed(wanted):
            if self.pods[ordinal].container != self.container:
                self.stop(ordinal)
                self.start(ordinal)
            until(f"pod {ordinal} is ready", lambda ordinal=ordinal: self.pods[ordinal].passes("readinessProbe"))
            assert self.pods[ordinal].passes("livenessProbe")
        until("exactly these pods vote", lambda: all_vote(list(self.pods.values())))

    def client(self):
        client = KazooClient(",".join(f"{pod.ip}:2181" for pod in list(self.pods.values())), timeout=2)
        client.start(10)
        return client


def test_restarts_scaling_and_a_lost_volume_keep_all_writes(sandbox, pytestconfig):
    needs("helm")
    pods, acknowledged = StatefulSet(Runtime(sandbox, unpack(pytestconfig.option.image))), []
    issue_peer_certificate()

    def write_until_failure():
        # After any failure, the next call connects to the pods that exist then.
        with suppress(Exception):
            client = pods.client()
            try:
                while not sandbox.is_closing.wait(0.01):
                    acknowledged.append(client.create_async("/n", sequence=True).get(timeout=2))
            finally:
                client.stop()

    def apply_and_check(values):
        pods.apply(values)
        before = len(acknowledged)
        until("writes succeed", lambda: len(acknowledged) > before)
        expected, client = set(acknowledged), pods.client()
        client.sync("/")
        lost = expected - {f"/{name}" for name in client.get_children("/")}
        client.stop()
        assert not lost
        assert len(set(acknowledged[:before])) == before

    sandbox.repeat(write_until_failure, 0.01)
    apply_and_check("replicas=3")
    # This change restarts all pods in turn.
    apply_and_check("replicas=3,founded=true")
    apply_and_check("replicas=5,founded=true")
    apply_and_check("replicas=3,founded=true")
    pods.stop(1)
    sh("rm -r volume-1")
    apply_and_check("replicas=3,founded=true")
    # The last two pods return to their old volumes.
    apply_and_check("replicas=5,founded=true")
    pods.pods[0].execute("quorate remove /conf/zoo.cfg 2 3 4 5")
    apply_and_check("replicas=1,founded=true")


def test_dockerfile_ends_with_the_stage_of_the_containerfile():
    last_stage = (ROOT / "Dockerfile").read_text().split("FROM scratch")[1]
    expected = re.sub(r"\n#.*", "", (DEPLOY / "Containerfile").read_text().split("FROM scratch")[1])
    assert last_stage.replace("--from=build ", "").replace("/source/target/image/", "") == expected


@pytest.mark.long
def test_optimised_image_has_at_most_20_megabytes(sandbox, pytestconfig):
    unpack(pytestconfig.option.image)
    assert int(sh("du -sb root").split()[0]) <= 20_000_000

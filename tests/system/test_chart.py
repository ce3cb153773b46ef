#!/usr/bin/env python3
"""Runs the image with the settings that the Helm chart renders, and does what a StatefulSet would do. `kubernetes_chart.py` has the real one.

    tests/system/test_chart.py IMAGE [--any-size]

Each pod is process 1 in its own namespaces, with the image's files and user, and with a new IP address at each start. A client
writes all the time. Needs root, buildah, helm, openssl, iproute2, kazoo and PyYAML. Without namespaces, exits with 77.
"""

import json
import logging
import os
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from pathlib import Path

import yaml  # type: ignore[import-untyped]
from kazoo.client import KazooClient

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
UNSHARE = ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child"]
DOMAIN = "zk-peers.default.svc.cluster.local"
MAX_IMAGE_SIZE = 20_000_000
PATIENCE = 120


def sh(command):
    return subprocess.run(command, shell=True, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def until(what, holds):
    end = time.monotonic() + PATIENCE
    while not (result := holds()):
        assert time.monotonic() < end, f"timed out while waiting until {what}"
        time.sleep(0.1)
    return result


class Pod:
    def __init__(self, name, ip, container, volumes):
        """`volumes` has the directories of the volumes that outlive the pod."""
        self.ip, self.container, image = ip, container, json.loads(Path("image.json").read_text())
        home, mounts = Path(f"pod-{ip}"), ["hosts root/etc/hosts", "/dev root/dev"]
        for mount in container["volumeMounts"]:
            source = volumes.get(mount["name"], f"{home}/{mount['name']}")
            if "subPath" in mount:
                source += f"/{mount['subPath']}"
                sh(f"mkdir -p root{Path(mount['mountPath']).parent} && touch root{mount['mountPath']}")
            else:
                sh(f"mkdir -p {source} root{mount['mountPath']} && chgrp 1000 {source} && chmod g+w {source}")
            mounts.append(f"{source} root{mount['mountPath']}")
        steps = ["echo", "read go", f"hostname {name}", "mount -o bind,ro root root", "mount -t proc proc root/proc"]
        steps += [f"mount --bind {mount}" for mount in mounts] + [f'exec chroot --userspec={image["User"]} root "$@" >&2']
        environment = dict(variable.split("=", 1) for variable in image["Env"]) | {"PATH": os.environ["PATH"]}
        environment |= {variable["name"]: variable.get("value", "") for variable in container["env"]}
        command = [*UNSHARE, "--uts", "sh", "-c", " && ".join(steps), "sh", *image["Entrypoint"], *container.get("args", image["Cmd"])]
        with open(f"log-{name}", "ab") as log:
            self.process = subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        assert self.process.stdout and self.process.stdout.readline()
        sh(f"ip link add name v{ip.split('.')[-1]} master lan up type veth peer name eth0 netns {self.process.pid}")
        sh(f"nsenter -t {self.process.pid} -n sh -c 'ip link set lo up && ip addr add {ip}/24 dev eth0 && ip link set eth0 up'")
        assert self.process.stdin
        os.write(self.process.stdin.fileno(), b"\n")

    def get(self, port, path, scheme="HTTP"):
        assert self.process.poll() is None, "a pod has ended"
        number = next(entry["containerPort"] for entry in self.container["ports"] if entry["name"] == port)
        url = f"{scheme.lower()}://{self.ip}:{number}{path}"
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=5).read()
        except OSError:
            return b""

    def passes(self, probe):
        return self.get(**self.container[probe]["httpGet"])

    def pid(self):
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def stop(self):
        os.kill(self.pid(), signal.SIGTERM)
        assert self.process.wait(30) == 0


class StatefulSet:
    def __init__(self):
        self.pods, self.starts, self.container = {}, 0, None

    def start(self, ordinal):
        self.starts += 1
        self.pods[ordinal] = Pod(f"zk-{ordinal}", f"10.9.0.{self.starts}", self.container, {"data": f"volume-{ordinal}", "peer-tls": "secret"})
        # The name resolves only after the process has started.
        time.sleep(0.3)
        self.publish()

    def stop(self, ordinal):
        self.pods.pop(ordinal).stop()
        self.publish()

    def publish(self):
        Path("hosts").write_text("".join(f"{pod.ip} zk-{ordinal}.{DOMAIN}\n" for ordinal, pod in self.pods.items()))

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
        until("exactly these pods vote", lambda: f"\nsynced_followers {len(wanted) - 1}\n" in self.metrics(len(wanted)))

    def metrics(self, voters):
        texts = [pod.get("metrics", "/metrics").decode() for pod in self.pods.values()]
        return "".join(texts) if all(f"\nquorum_size {voters}\n" in text for text in texts) else ""

    def client(self):
        client = KazooClient(",".join(f"{pod.ip}:2181" for pod in list(self.pods.values())), timeout=2)
        client.start(10)
        return client


def write_always(pods, acknowledged):
    while True:
        client = None
        try:
            client = pods.client()
            while True:
                acknowledged.append(client.create_async("/n", sequence=True).get(timeout=2))
                time.sleep(0.01)
        except Exception:  # noqa: BLE001 - every failure means: connect to the pods of now
            if client:
                client.stop()


def check_dockerfile():
    last_stage = (DEPLOY.parent / "Dockerfile").read_text().split("FROM scratch")[1]
    expected = re.sub(r"\n#.*", "", (DEPLOY / "Containerfile").read_text().split("FROM scratch")[1])
    assert last_stage.replace("--from=build ", "").replace("/source/target/image/", "") == expected


def prepare():
    """Creates the network, and the files that all pods share."""
    sh("ip link set lo up && ip link add name lan type bridge && ip addr add 10.9.0.254/24 dev lan && ip link set lan up")
    sh("mkdir -p secret root/dev root/etc root/proc && touch hosts root/etc/hosts")
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    names = f"-addext 'subjectAltName=DNS:*.{DOMAIN}' -addext basicConstraints=CA:FALSE"
    sh(f"openssl req -x509 {key} -subj /CN=ca -keyout ca.key -out secret/ca.crt 2>&1")
    sh(f"openssl req -x509 {key} -subj /CN=zk {names} -CA secret/ca.crt -CAkey ca.key -keyout secret/tls.key -out secret/tls.crt 2>&1")
    sh("chmod a+r secret/*")


def run():
    check_dockerfile()
    prepare()
    pods, acknowledged = StatefulSet(), list[str]()

    def step(what, values):
        began = time.monotonic()
        pods.apply(values)
        before = len(acknowledged)
        until("writes succeed", lambda: len(acknowledged) > before)
        expected, client = set(acknowledged), pods.client()
        client.sync("/")
        lost = expected - {f"/{name}" for name in client.get_children("/")}
        client.stop()
        assert not lost and len(set(acknowledged[:before])) == before, f"{what}: lost {lost}"
        print(f"{what}: {time.monotonic() - began:.1f} s, {len(expected)} writes so far", flush=True)

    threading.Thread(target=write_always, args=(pods, acknowledged), daemon=True).start()
    step("first start", "replicas=3")
    step("rolling restart", "replicas=3,founded=true")
    step("3 to 5", "replicas=5,founded=true")
    step("5 to 3", "replicas=3,founded=true")
    pods.stop(1)
    sh("rm -r volume-1")
    step("a lost volume", "replicas=3,founded=true")
    step("3 to 5, on the old volumes", "replicas=5,founded=true")
    sh(f"nsenter -t {pods.pods[0].pid()} --net --root -S 1000 -G 1000 quorate remove /conf/zoo.cfg 2 3 4 5")
    step("5 to 1, after `remove`", "replicas=1,founded=true")


def unpack(image, checks_size):
    container = sh(f"buildah from --pull-never {image}")
    try:
        sh(f"cp -a {sh(f'buildah mount {container}')} root")
    finally:
        sh(f"buildah rm {container}")
    Path("image.json").write_text(json.dumps(json.loads(sh(f"buildah inspect --type image {image}"))["OCIv1"]["config"]))
    size = int(sh("du -sb root").split()[0])
    print(f"the image has {size / 1e6:.1f} MB", flush=True)
    assert size <= MAX_IMAGE_SIZE or not checks_size


def main(run, make_image):
    """Calls `run` in new namespaces, in a directory where `make_image` has created `root` and `image.json`."""
    if os.getpid() == 1:
        logging.getLogger("kazoo").setLevel(logging.CRITICAL)
        return run()
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    script = str(Path(sys.argv[0]).resolve())
    if subprocess.run([*UNSHARE, "ip", "link", "add", "name", "lan", "type", "bridge"], check=False).returncode != 0:
        sys.exit(77)
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        make_image()
        status = subprocess.run([*UNSHARE, "--mount-proc", sys.executable, script, *sys.argv[1:]], check=False).returncode
        if status != 0:
            print(sh("for log in log-*; do echo $log; grep -v -e links::dial -e '^job ' $log | tail -n 25; done"))
        sys.exit(status)


if __name__ == "__main__":
    main(run, lambda: unpack(sys.argv[1], checks_size="--any-size" not in sys.argv))

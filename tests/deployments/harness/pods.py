"""Containers without a container runtime. Each pod is process 1 in its own namespaces, with a new IP address at each start.

The files of the image are in `root`, those of every Secret in `secret`, and the names of the pods in `hosts`.
"""

import json
import os
import signal
from pathlib import Path
from typing import Any

import pytest

from harness.certificates import Authority
from harness.namespaces import Lan, needs_namespaces
from harness.sandbox import Sandbox, needs, sh
from harness.web import fetch

# An object of Kubernetes, or the configuration of an image.
Json = dict[str, Any]

DOMAIN = "zk-peers.default.svc.cluster.local"


def unpack(image: str | None) -> Json:
    """Copies the files of an image to `root`, and returns its configuration."""
    if not image:
        pytest.skip("needs --image")
    needs_namespaces(as_root=True)
    needs("buildah")
    container = sh(f"buildah from --pull-never {image}")
    try:
        sh(f"cp -a {sh(f'buildah mount {container}')} root")
    finally:
        sh(f"buildah rm {container}")
    return json.loads(sh(f"buildah inspect --type image {image}"))["OCIv1"]["config"]


def issue_peer_certificate() -> None:
    """Writes the files of the chart's `peerTlsSecret`."""
    Authority("ca").issue("tls", [f"*.{DOMAIN}"], 86_400)
    sh("install -m 644 ca.crt tls.crt tls.key secret")


class Runtime:
    """The image, the network and the files that all pods share."""

    def __init__(self, sandbox: Sandbox, image: Json) -> None:
        needs_namespaces(as_root=True)
        self.sandbox, self.image, self.lan = sandbox, image, Lan()
        sh("mkdir -p secret root/dev root/etc root/proc && touch hosts root/etc/hosts")


class Pod:
    def __init__(self, runtime: Runtime, name: str, container: Json, volumes: dict[str, str]) -> None:
        """`volumes` has the directories of the volumes that outlive the pod."""
        self.container, image = container, runtime.image
        mounts = ["hosts root/etc/hosts", "/dev root/dev"]
        for mount in container["volumeMounts"]:
            source = volumes.get(mount["name"], f"pod-{runtime.lan.next_ip()}/{mount['name']}")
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
        shell = ["unshare", "--net", "--mount", "--uts", "--pid", "--kill-child", "sh", "-c", " && ".join(steps), "sh"]
        command = shell + image["Entrypoint"] + container.get("args", image["Cmd"])
        self.process = runtime.sandbox.start(f"pod-{name}", *command, env=environment, answers=True)
        self.ip = runtime.lan.connect(self.process)
        self.process.tell("go")

    def get(self, port: str, path: str, scheme: str = "HTTP") -> str:
        """Returns the body of a successful response, or an empty string."""
        assert self.process.poll() is None, "a pod has exited"
        number = next(entry["containerPort"] for entry in self.container["ports"] if entry["name"] == port)
        return fetch(f"{scheme.lower()}://{self.ip}:{number}{path}") or ""

    def passes(self, probe: str) -> bool:
        return bool(self.get(**self.container[probe]["httpGet"]))

    def pid(self) -> int:
        return int(Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text())

    def terminate(self) -> None:
        os.kill(self.pid(), signal.SIGTERM)

    def execute(self, command: str) -> str:
        """Stands for `kubectl exec`. Redirections in `command` refer to the test's files."""
        return sh(f"nsenter -t {self.pid()} --net --uts --root -S 1000 -G 1000 {command}")


def all_vote(pods: list[Pod]) -> bool:
    """Returns whether exactly these pods of the chart are the voters, and all are synced."""
    texts = [pod.get("metrics", "/metrics") for pod in pods]
    return all(f"\nquorum_size {len(pods)}\n" in text for text in texts) and f"\nsynced_followers {len(pods) - 1}\n" in "".join(texts)

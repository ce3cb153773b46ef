#!/usr/bin/env python3
"""Runs the example `replicas` on machines that are network namespaces. Each start has a new IP address.

    tests/interop/replicas.py target/debug/examples/replicas

All replicas run the same command, and find each other through one name. No file is edited, apart from the name service's. Needs
Linux with util-linux and iproute2, and root or user namespaces. Without them, exits with 77.
"""

import json
import os
import secrets
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

AS_ROOT = [] if os.geteuid() == 0 else ["--user", "--map-root-user"]
UNSHARE = ["unshare", *AS_ROOT, "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
# The first line of input is the address, once the machine has one.
COMMAND = 'read ip && exec "$0" data "$ip:7100" app:7100 127.0.0.1:2181'
PATIENCE = 120


def sh(command):
    subprocess.run(command, shell=True, check=True)


class Network:
    def __init__(self, folder, program):
        self.folder, self.program, self.secret = folder, program, secrets.token_hex(32)
        self.running, self.starts = {}, 0
        (folder / "hosts").touch()
        sh(f"mount --bind {folder}/hosts /etc/hosts && ip link set lo up")
        if Path("/etc/host.conf").exists():
            (folder / "host.conf").write_text("multi on\n")
            sh(f"mount --bind {folder}/host.conf /etc/host.conf")
        sh("ip link add name lan type bridge && ip addr add 10.9.0.254/24 dev lan && ip link set lan up")

    def start(self, name, secret=None):
        self.starts += 1
        ip, home = f"10.9.0.{self.starts}", self.folder / name
        home.mkdir(exist_ok=True)
        process = subprocess.Popen(
            ["unshare", "--net", "sh", "-c", "echo; " + COMMAND, self.program],
            cwd=home, env={**os.environ, "SECRET": secret or self.secret}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
        )
        process.stdout.readline()
        sh(f"ip link add name v{self.starts} master lan up type veth peer name eth0 netns {process.pid}")
        sh(f"nsenter -t {process.pid} -n sh -c 'ip link set lo up && ip addr add {ip}/24 dev eth0 && ip link set eth0 up'")
        self.running[name] = (process, ip)
        self.tell(name, ip)
        # The name resolves only after the process has started.
        self.publish()

    def publish(self):
        (self.folder / "hosts").write_text("".join(f"{ip} app\n" for _, ip in self.running.values()))

    def tell(self, name, line):
        print(line, file=self.running[name][0].stdin, flush=True)

    def end(self, name, command=None):
        """Sends a command and waits for the exit, or kills the process."""
        process = self.running[name][0]
        self.tell(name, command) if command else process.kill()
        status = process.wait(PATIENCE)
        assert status == 0 or not command, f"{name} exits with {status} after `{command}`"
        del self.running[name]
        self.publish()

    def status(self, name):
        self.tell(name, "status")
        line = self.running[name][0].stdout.readline()
        assert line, f"{name} has ended"
        return dict(part.split() for part in line.split(",") if part.strip())

    def state(self, name):
        return json.loads((self.folder / name / "data/replica").read_text())["record"]["state"]

    def expect(self, what, names):
        """Waits until exactly these replicas are one ensemble with three voters. Returns its id."""
        began = time.monotonic()
        while True:
            found = [self.status(name) for name in names]
            leader = {"quorum_size": "3", "synced_followers": "2", "learners": str(len(names) - 1)}
            if all(status["ready"] == "true" for status in found) and any(leader.items() <= status.items() for status in found):
                break
            assert time.monotonic() < began + PATIENCE, f"{what}: {found}"
            time.sleep(0.1)
        clusters = {self.state(name)["Member"]["cluster"] for name in names}
        assert len(clusters) == 1, f"{what}: {clusters}"
        print(f"{what}: after {time.monotonic() - began:.1f} s")
        return clusters.pop()


def run(network):
    for name in "abc":
        network.start(name)
    clusters = {network.expect("three identical commands form a quorum", "abc")}

    for name in "abc":
        network.end(name)
    for name in "abc":
        network.start(name)
    clusters.add(network.expect("all are killed, and return at new addresses", "abc"))

    for name in "de":
        network.start(name)
    clusters.add(network.expect("five replicas", "abcde"))
    for name in "ab":
        network.end(name, "leave")
    clusters.add(network.expect("two founders have left", "cde"))

    network.end("c")
    network.start("f")
    clusters.add(network.expect("a new machine has replaced a dead one", "def"))

    network.start("stranger", secret=secrets.token_hex(32))
    time.sleep(3)
    assert network.state("stranger") == "New" and network.status("stranger") == {"ready": "false"}
    with socket.create_connection((network.running["d"][1], 7100), PATIENCE) as call:
        call.sendall(b"QRT-call\0\1\0\1")
        answer = call.recv(4096)
    assert b"QRT" not in answer and len(answer) < 8, answer
    clusters.add(network.expect("a wrong secret, and none, get nothing", "def"))
    assert len(clusters) == 1, clusters


def main():
    program = str(Path(sys.argv[1]).resolve())
    if os.getpid() != 1:
        # Only root has `ip` in its usual path.
        os.environ["PATH"] += ":/usr/sbin:/sbin"
        probe = "ip link add name lan type bridge && ip link add name near type veth peer name far"
        if subprocess.run([*UNSHARE, "sh", "-c", probe], check=False).returncode != 0:
            sys.exit(77)
        with tempfile.TemporaryDirectory() as folder:
            sys.exit(subprocess.run([*UNSHARE, sys.executable, __file__, program, folder], check=False).returncode)
    run(Network(Path(sys.argv[2]), program))


if __name__ == "__main__":
    main()

"""Runs the example `replicas` on machines that are network namespaces, while a client writes. Each start has a new IP address.

The name `app` leads to all running replicas, and is their only seed. The name `ready` leads to those that the writer may use.
The writer is `target/debug/probe`: build it with `cargo build -p quorate-tools --bin probe`.
Needs Linux with util-linux and iproute2, and root or user namespaces. Without them, the script exits with 77.
"""

import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

PROBE = Path(__file__).resolve().parents[3] / "target/debug/probe"
AS_ROOT = [] if os.geteuid() == 0 else ["--user", "--map-root-user"]
UNSHARE = ["unshare", *AS_ROOT, "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
# The first line of input is the replica's own host, once the machine has an address.
COMMAND = 'echo; read host && exec "$0" data "$host:7100" app:7100 0.0.0.0:2181'
# Long enough for a busy machine. No check depends on how long something takes.
PATIENCE = 180


def sh(command):
    subprocess.run(command, shell=True, check=True)


def output_of(*command):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=PATIENCE, check=True).stdout


def until(what, condition):
    """Waits until `condition` returns something, and returns that."""
    end = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < end, f"timed out while waiting until {what}"
        time.sleep(0.1)
    return result


def isolate():
    """Continues the script in namespaces of its own, which end with it. Returns a folder, which stays only after a failure."""
    if os.getpid() != 1:
        # Only root has `ip` in its usual path.
        os.environ["PATH"] += ":/usr/sbin:/sbin"
        probe = "ip link add name lan type bridge && ip link add name near type veth peer name far"
        if not shutil.which("unshare") or subprocess.run([*UNSHARE, "sh", "-c", probe], check=False).returncode != 0:
            sys.exit(77)
        folder = tempfile.mkdtemp(prefix="quorate-replicas-")
        status = subprocess.run([*UNSHARE, sys.executable, *sys.argv], env={**os.environ, "FOLDER": folder}, check=False).returncode
        if status == 0:
            shutil.rmtree(folder)
        else:
            print(f"The logs and the data are in {folder}", file=sys.stderr)
        sys.exit(status)
    # The first process of a namespace ignores signals that it does not handle.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    home = Path(os.environ["FOLDER"])
    for name, text in [("hosts", ""), ("host.conf", "multi on\n"), ("nsswitch.conf", "hosts: files\n")]:
        if Path("/etc", name).exists():
            (home / name).write_text(text)
            sh(f"mount --bind {home / name} /etc/{name}")
    sh("ip link set lo up && ip link add name lan address 02:00:00:00:00:01 type bridge")
    sh("ip addr add 10.9.0.254/24 dev lan && ip link set lan up")
    return home


class Replica:
    """A process on a machine of its own. Its directory and its log are in `home`."""

    starts = 0

    def __init__(self, home, program, settings):
        Replica.starts += 1
        self.home, self.name, self.program, self.is_listed = home, home.name, program, False
        self.ip, self.ipv6, link = f"10.9.0.{Replica.starts}", f"fd00::{Replica.starts}", f"v{Replica.starts}"
        home.mkdir(exist_ok=True)
        with open(home / "log", "ab") as log:
            self.process = subprocess.Popen(
                ["unshare", "--net", "sh", "-c", COMMAND, program],
                cwd=home, env={**os.environ, "LOG": "info", **settings}, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True,
                # Linux shares the processors among sessions, so each machine gets a share of its own.
                start_new_session=True,
            )
        self.process.stdout.readline()
        sh(f"ip link add name {link} master lan up type veth peer name eth0 netns {self.process.pid}")
        self.run(f"ip link set lo up && ip addr add {self.ip}/24 dev eth0 && ip link set eth0 up")

    def run(self, command):
        sh(f"nsenter -t {self.process.pid} -n sh -c '{command}'")

    def tell(self, line):
        print(line, file=self.process.stdin, flush=True)

    def status(self):
        self.tell("status")
        line = self.process.stdout.readline()
        assert line, f"{self.name} has ended"
        return dict(part.split() for part in line.split(",") if part.strip())

    def is_ready(self):
        return self.status()["ready"] == "true"

    def leads(self):
        return "learners" in self.status()


class Writer(threading.Thread):
    """A client in a process of its own, which creates one node after the other."""

    def __init__(self, log):
        super().__init__(daemon=True)
        self.process = subprocess.Popen([PROBE, "write", "ready:2181"], stdout=subprocess.PIPE, stderr=log, text=True)
        self.written, self.longest_pause = [], 0.0
        self.start()

    def run(self):
        last = None
        for line in self.process.stdout:
            now = time.monotonic()
            self.longest_pause, last = max(self.longest_pause, now - (last or now)), now
            self.written.append(line.strip())

    def await_writes(self, count=20):
        goal = len(self.written) + count
        until("writes are acknowledged", lambda: len(self.written) >= goal or not self.is_alive())
        assert self.is_alive(), f"the writer exits with {self.process.wait()}"


class Network:
    """One ensemble. `program` is the default for its replicas."""

    def __init__(self, folder, program):
        self.folder, self.program, self.secret = folder, str(Path(program).resolve()), secrets.token_hex(32)
        self.running, self.writer, self.longest_stop, self.has_ipv6_names = {}, None, 0.0, False
        folder.mkdir()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill(*self.running)
        if self.writer:
            self.writer.process.kill()
            self.writer.process.wait()

    def start(self, *names, program=None, **settings):
        """Starts replicas. One that has run before has its directory again. `settings` go into the environment."""
        for name in names:
            replica = Replica(self.folder / name, program or self.program, {"SECRET": self.secret, **settings})
            self.running[name] = replica
            if self.has_ipv6_names:
                replica.run(f"ip addr add {replica.ipv6}/64 dev eth0 nodad")
            replica.tell(name if self.has_ipv6_names else replica.ip)
            # A name resolves only after its process has started.
            self.publish()

    def publish(self):
        lines = [f"{one.ipv6} app {name}" if self.has_ipv6_names else f"{one.ip} app" for name, one in self.running.items()]
        lines += [f"{one.ip} ready" for one in self.running.values() if one.is_listed]
        # The file keeps its length, so that a reader never finds it empty.
        with open("/etc/hosts", "r+") as hosts:
            hosts.write("\n".join(lines).ljust(2000) + "\n")

    def await_ready(self, *names):
        for name in names:
            until(f"{name} is ready", self.running[name].is_ready)
            self.running[name].is_listed = True
            self.publish()

    def add(self, *names, **options):
        self.start(*names, **options)
        self.await_ready(*names)

    def stop(self, *names, command=None):
        """Sends SIGTERM or a command to these replicas at once, and waits until they have exited."""
        replicas, began = [self.running[name] for name in names], time.monotonic()
        for replica in replicas:
            replica.is_listed = False
        self.publish()
        for replica in replicas:
            replica.tell(command) if command else replica.process.send_signal(signal.SIGTERM)
        for replica in replicas:
            status = replica.process.wait(PATIENCE)
            assert status == 0, f"{replica.name} exits with {status}"
            del self.running[replica.name]
            self.publish()
        self.longest_stop = max(self.longest_stop, time.monotonic() - began)

    def kill(self, *names):
        replicas = [self.running.pop(name) for name in names]
        for replica in replicas:
            replica.process.kill()
        self.publish()
        for replica in replicas:
            replica.process.wait()

    def voters(self):
        """Returns the names of the running replicas that vote."""
        hosts = re.findall(r"^server\.\d+=([^:]+):.*:participant", output_of(PROBE, "members", "ready:2181"), re.MULTILINE)
        return [name for name, replica in self.running.items() if name in hosts or replica.ip in hosts]

    def leader(self):
        return until("a replica leads", lambda: next((name for name, replica in self.running.items() if replica.leads()), None))

    def begin_writes(self):
        with open(self.folder / "writer.log", "ab") as log:
            self.writer = Writer(log)
        self.writer.await_writes()

    def check(self, what):
        """Waits until the running replicas are one ensemble with three voters. Asserts that each has all acknowledged writes."""
        self.await_ready(*self.running)
        whole = {"quorum_size": "3", "synced_followers": "2", "learners": str(len(self.running) - 1)}
        until("three replicas vote", lambda: any(whole.items() <= one.status().items() for one in self.running.values()))
        self.writer.await_writes()
        written, pause = set(self.writer.written), self.writer.longest_pause
        for name, replica in self.running.items():
            lost = written - set(output_of(PROBE, "written", f"{replica.ip}:2181").split())
            assert not lost, f"{what}: {name} lacks {len(lost)} acknowledged writes, such as {min(lost)}"
        print(
            f"{what}: none of {len(written)} writes lost, longest pause {pause:.2f} s, "
            f"longest stop {self.longest_stop:.2f} s, load {os.getloadavg()[0]:.1f}",
            flush=True,
        )
        self.writer.longest_pause = self.longest_stop = 0.0

"""Linux namespaces, which keep the tests' mounts, addresses and processes away from the rest of the machine.

They need util-linux and iproute2, and either root or user namespaces.
"""

import ctypes
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from harness.sandbox import Process, run, sh

# This variable has the user's real id, because every user is root inside the namespaces.
OUTER_USER = "QUORATE_OUTER_USER"
CLONE_NEWNET = 0x4000_0000


def is_isolated() -> bool:
    return OUTER_USER in os.environ and os.getpid() == 1


def enter() -> None:
    """Restarts pytest in new namespaces. Returns only if it is already in them, or if this machine has none."""
    if is_isolated() or not shutil.which("unshare"):
        return
    unshare = ["unshare", *(["--map-root-user"] if os.getuid() else []), "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    probe = "ip link add name lan type bridge && ip link add name near type veth peer name far"
    if subprocess.run([*unshare, "sh", "-c", probe], capture_output=True, check=False).returncode == 0:
        os.execvpe("unshare", [*unshare, sys.executable, *sys.orig_argv[1:]], os.environ | {OUTER_USER: str(os.getuid())})


def renew_network() -> None:
    """Moves this thread, and all that it starts from now on, to a network that has only a loopback device."""
    if is_isolated():
        assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "cannot create a network namespace"
        sh("ip link set lo up")


def needs_namespaces(as_root: bool = False) -> None:
    if not is_isolated():
        pytest.skip("needs namespaces and iproute2")
    if as_root and os.environ[OUTER_USER] != "0":
        pytest.skip("needs root")


def write_hosts(path: Path, lines: list[str]) -> None:
    """Overwrites a hosts file without truncating it, so that a reader never finds it empty."""
    with path.open("r+") as file:
        file.write("\n".join(lines).ljust(2000) + "\n")


def run_on(host: Process, command: str) -> None:
    """Runs a shell command in the network of a process."""
    run("nsenter", "--target", str(host.pid), "--net", "sh", "-c", command)


class Lan:
    """A bridge, on which the test itself has the address `OWN_IP`."""

    OWN_IP = "10.9.0.254"

    def __init__(self) -> None:
        needs_namespaces()
        self.hosts = 0
        # Without a fixed MAC address, a bridge changes its address as hosts come and go.
        sh("ip link add name lan address 02:00:00:00:00:01 type bridge")
        sh(f"ip addr add {self.OWN_IP}/24 dev lan && ip link set lan up")

    def next_ip(self) -> str:
        return f"10.9.0.{self.hosts + 1}"

    def connect(self, host: Process) -> str:
        """Waits for the line by which a process reports that it has its own network namespace. Gives it `next_ip`, and returns that."""
        host.answer()
        ip = self.next_ip()
        self.hosts += 1
        sh(f"ip link add name v{self.hosts} master lan up type veth peer name eth0 netns {host.pid}")
        run_on(host, f"ip link set lo up && ip addr add {ip}/24 dev eth0 && ip link set eth0 up")
        return ip

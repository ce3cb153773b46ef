"""A private network: one namespace for each server, and a router between them, on which the clients run."""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

SERVERS = (1, 2, 3)
SKIPPED = 77
AS_ROOT = [] if os.geteuid() == 0 else ["--user", "--map-root-user"]
UNSHARE = ["unshare", *AS_ROOT, "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
# Only packets between servers pass the hook `forward`. The sender's kernel does not notice a drop there, as in a real network.
ROUTER = """
ip link set lo up
echo 1 > /proc/sys/net/ipv4/ip_forward
nft 'add table ip outages; add chain ip outages links { type filter hook forward priority 0; }'
"""
PROBE = """
ip link add name near type veth peer name far
nsenter --target $$ --net nft 'add rule ip outages links meta length > 1 numgen random mod 2 < 1 drop'
"""


def address(server: int) -> str:
    return f"10.9.{server}.1"


def shell(script: str, prefix: Iterable[str] = ()) -> None:
    subprocess.run([*prefix, "sh", "-ec", script], check=True)


def isolate() -> None:
    """Continues the script in namespaces of its own. All its processes end with it. Exits with 77 if the machine cannot do that."""
    if os.getpid() == 1 and "OUTAGES_ISOLATED" in os.environ:
        # The first process of a namespace ignores signals that it does not handle.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
        shell(ROUTER)
        return
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if not shutil.which("unshare") or subprocess.run([*UNSHARE, "sh", "-ec", ROUTER + PROBE], check=False).returncode != 0:
        print("SKIPPED: this bench needs util-linux, iproute2, nftables, and root or user namespaces", file=sys.stderr)
        sys.exit(SKIPPED)
    os.execvpe("unshare", [*UNSHARE, sys.executable, "-B", *sys.argv], {**os.environ, "OUTAGES_ISOLATED": "1"})


@contextmanager
def namespace(server: int, offload: bool) -> Iterator[list[str]]:
    """Connects a new namespace to the router. Yields the prefix that runs a command there.

    With segmentation offload (GSO), the router sees up to 64 kB as one packet. Without it, a packet has at most 1,500 bytes.
    """
    link, router = f"server{server}", f"10.9.{server}.254"
    with subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read end"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout
        holder.stdout.readline()
        enter = ["nsenter", "--target", str(holder.pid), "--net"]
        shell(f"ip link add name {link} up type veth peer name eth0 netns {holder.pid}; ip addr add {router}/24 dev {link}")
        try:
            shell(f"ip link set lo up; ip link set eth0 up {'' if offload else 'gso_max_segs 1'}", enter)
            shell(f"ip addr add {address(server)}/24 dev eth0; ip route add default via {router}", enter)
            yield enter
        finally:
            shell(f"ip link delete {link}")


def drop(matches: Iterable[str]) -> None:
    """Drops the packets between servers that fit one of these nftables expressions. Replaces all earlier rules atomically."""
    commands = ["flush chain ip outages links", *(f"add rule ip outages links {match} drop" for match in matches)]
    subprocess.run(["nft", "; ".join(commands)], check=True)

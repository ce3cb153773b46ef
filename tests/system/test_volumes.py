#!/usr/bin/env python3
"""Tests what needs real mounts or a real network stack: a restore from volume snapshots, a read-only volume, and `bindv6only`.

    tests/system/test_volumes.py target/debug/quorate target/debug/examples/scheduler

Without namespaces or helm, exits with 77.
"""

import argparse
import subprocess
from pathlib import Path

from harness.deployments import ALL, Chart, Deployment, Embedded, enter_namespaces, run, until


def restore_from_snapshots(servers: Deployment) -> None:
    """Follows "Restore from volume snapshots" in docs/operating/backup.md, after a first start without its third step."""
    servers.start_until_ready(*ALL)
    servers.restore_from_staggered_snapshots()
    until("each log names the steps", lambda: all("Files were copied" in servers.log(n) for n in ALL))
    assert not any(map(servers.is_ready, ALL))
    servers.kill(*ALL)
    for n in ALL:
        (servers.data(n) / "acknowledged").unlink()
    servers.start_until_ready(*reversed(ALL))
    servers.write(0, "after")
    if isinstance(servers, Chart):
        assert servers.session(0).call("exists", "/before-2").error == 0
    print(f"{servers.kind}: the ensemble waits after a restore from snapshots, and serves after the manual's steps", flush=True)


def rescue_from_read_only_volume(servers: Chart) -> None:
    servers.configure(ALL, "snapCount=100")
    servers.start_until_ready(*ALL)
    leader, *others = servers.leader_and_followers()
    # With only two servers, both have each acknowledged write.
    servers.kill(others[0])
    names = [f"node-{number}" for number in range(100)]
    for name in names:
        servers.write(leader, name)
    servers.kill(*servers.processes)
    run("mount", "-o", "remount,ro", servers.volume(leader))
    backup = servers.folder / "rescued.backup"
    run(servers.program, "rescue", servers.data(leader), backup)

    for n in others:
        run(servers.program, "move-away", servers.servers[n].config)
    run(servers.program, "restore", servers.servers[others[0]].config, backup)
    servers.start_until_ready(*others)
    (found,) = servers.session(others[0]).call("children", "/").body
    assert set(names) <= set(found), set(names) - set(found)
    print(f"a rescue from a read-only volume has all {len(names)} acknowledged writes", flush=True)


def move_away_from_mount_point(servers: Chart) -> None:
    servers.mount(servers.data(0), "1M")
    (servers.data(0) / "control").touch()
    done = subprocess.run([servers.program, "move-away", servers.servers[0].config], capture_output=True, text=True, check=False)
    assert done.returncode != 0 and "cannot be renamed" in done.stderr, done.stderr
    print("move-away explains that it cannot rename a mount point", flush=True)


def ipv4_despite_bindv6only(servers: Chart) -> None:
    # The setting belongs to this script's network namespace.
    setting = Path("/proc/sys/net/ipv6/bindv6only")
    if not setting.exists():
        print("skipped bindv6only, because this kernel has no IPv6", flush=True)
        return
    setting.write_text("1")
    servers.configure([0], "clientPortAddress=0.0.0.0")
    servers.start_until_ready(*ALL)
    for n in ALL:
        servers.write(n, f"node-{n}")
    setting.write_text("0")
    print("with bindv6only=1, servers and clients connect over IPv4", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for program in ("quorate", "scheduler"):
        parser.add_argument(program, type=lambda path: Path(path).resolve())
    arguments = parser.parse_args()
    enter_namespaces([])
    for test in (rescue_from_read_only_volume, move_away_from_mount_point, ipv4_despite_bindv6only, restore_from_snapshots):
        with Chart(arguments.quorate) as servers:
            test(servers)
    with Embedded(arguments.scheduler) as replicas:
        restore_from_snapshots(replicas)


if __name__ == "__main__":
    main()

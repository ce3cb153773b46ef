"""What needs real mounts or a real network stack: a restore from volume snapshots, a read-only volume, and `bindv6only`."""

import subprocess
from pathlib import Path

import pytest
from harness.deployments import ALL, Chart, Embedded
from harness.sandbox import run, until


@pytest.mark.parametrize("deployment", [Chart, Embedded])
def test_ensemble_waits_after_a_restore_from_snapshots_and_serves_after_the_manuals_steps(sandbox, deployment):
    """Follows "Restore from volume snapshots" in docs/operate/backup.md, after a first start without its third step."""
    servers = deployment(sandbox)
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


def test_rescue_from_a_read_only_volume_keeps_all_acknowledged_writes(sandbox):
    servers = Chart(sandbox)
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
    backup = sandbox.folder / "rescued.backup"
    run(servers.program, "rescue", servers.data(leader), backup)

    for n in others:
        run(servers.program, "move-away", servers.servers[n].config)
    run(servers.program, "restore", servers.servers[others[0]].config, backup)
    servers.start_until_ready(*others)
    (found,) = servers.session(others[0]).call("children", "/").body
    assert set(names) <= set(found)


def test_move_away_explains_that_it_cannot_rename_a_mount_point(sandbox):
    servers = Chart(sandbox)
    servers.mount(servers.data(0), "1M")
    (servers.data(0) / "control").touch()
    done = subprocess.run([servers.program, "move-away", servers.servers[0].config], capture_output=True, text=True, check=False)
    assert done.returncode != 0 and "cannot be renamed" in done.stderr, done.stderr


def test_servers_and_clients_connect_over_ipv4_despite_bindv6only(sandbox):
    servers = Chart(sandbox)
    # The setting belongs to this test's network namespace.
    setting = Path("/proc/sys/net/ipv6/bindv6only")
    if not setting.exists():
        pytest.skip("needs IPv6")
    setting.write_text("1")
    servers.configure([0], "clientPortAddress=0.0.0.0")
    servers.start_until_ready(*ALL)
    for n in ALL:
        servers.write(n, f"node-{n}")

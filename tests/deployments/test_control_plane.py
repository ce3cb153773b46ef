"""The example `control_plane` as three processes on separate hosts, under gRPC writers and a watcher."""

import secrets
import shutil
import time
from pathlib import Path

import grpc
from harness.namespaces import Lan, run_on
from harness.sandbox import kill, run, stop, until
from harness.web import are_ready


class Service:
    def __init__(self, sandbox):
        Path("secret").write_text(secrets.token_hex(32))
        Path("backups").mkdir()
        self.sandbox, lan = sandbox, Lan()
        # Each of these processes keeps a network, in which the replica can restart.
        self.hosts = [sandbox.start("host", "unshare", "--net", "sh", "-c", "echo; read end", answers=True) for _ in range(3)]
        self.ips = [lan.connect(host) for host in self.hosts]
        self.addresses = [f"{ip}:{7001 + number}" for number, ip in enumerate(self.ips)]
        self.running = {}
        self.start(0, 1, 2)
        self.load = sandbox.start("load", sandbox.program("examples/control_plane_load"), *self.addresses, answers=True)

    def start(self, *numbers, options=()):
        for number in numbers:
            command = ["nsenter", "--target", str(self.hosts[number].pid), "--net", self.sandbox.program("control_plane")]
            arguments = ["--backup-seconds", "3", *options, self.addresses[number], *self.addresses]
            self.running[number] = self.sandbox.start(f"replica-{number}", *command, *arguments, own_cpu_share=True)
        until("all are ready", lambda: are_ready(*self.addresses))

    def counts(self, line="counts"):
        return {name: int(count) for name, count in (part.split("=") for part in self.load.ask(line).split())}

    def await_writes(self):
        goal = self.counts("write")["acknowledged"] + 30
        until("changes are acknowledged", lambda: self.counts()["acknowledged"] >= goal)

    def await_watcher(self):
        """Stops the writers, and waits until the watcher has received all acknowledged changes."""
        self.await_writes()
        until("the watcher has every change", lambda: self.counts("pause")["missed"] == 0)
        return self.counts("write")

    def tool(self, *arguments):
        return run("env", f"QUORATE_SECRET={Path('secret').read_text()}", self.sandbox.program("quorate"), *arguments)


def test_watcher_misses_no_change_through_rollouts_kills_and_a_partition(sandbox):
    service = Service(sandbox)
    for end in (stop, stop, kill):
        for number in range(3):
            service.await_writes()
            end(service.running[number])
            service.await_writes()
            service.start(number)

    # The watcher still reaches its replica, but that replica no longer reaches the others.
    number = service.await_watcher()["watching"]
    routes = [f"blackhole {ip}" for ip in service.ips if ip != service.ips[number]]
    run_on(service.hosts[number], " && ".join(f"ip route add {route}" for route in routes))
    assert service.await_watcher()["watching"] != number
    run_on(service.hosts[number], " && ".join(f"ip route del {route}" for route in routes))
    until("all are ready", lambda: are_ready(*service.addresses))

    counts = service.await_watcher()
    assert counts["gaps"] == 0
    print(f"the watcher has received all {counts['acknowledged']} acknowledged changes")


def test_client_with_default_settings_leaves_a_replica_that_has_lost_its_session(sandbox):
    service = Service(sandbox)

    def call(channel):
        try:
            channel.unary_unary("/plane.Plane/List")(b"", timeout=0.5)
        except grpc.RpcError as error:
            return error.code()
        return grpc.StatusCode.OK

    # grpcio would send the whole list of addresses as the authority, which is not valid in HTTP/2.
    with grpc.insecure_channel("ipv4:" + ",".join(service.addresses), [("grpc.default_authority", "plane")]) as channel:
        until("the first replica answers", lambda: call(channel) == grpc.StatusCode.OK)
        run_on(service.hosts[0], " && ".join(f"ip route add blackhole {ip}" for ip in service.ips[1:]))
        waits = grpc.StatusCode.DEADLINE_EXCEEDED
        until("its calls wait for the quorum", lambda: call(channel) == waits)
        until("its session is lost", lambda: call(channel) != waits)
        lost = time.monotonic()
        until("another replica answers", lambda: call(channel) == grpc.StatusCode.OK)
        print(f"answers resume {time.monotonic() - lost:.1f} s after the loss of the session")
        assert {call(channel) for _ in range(25)} == {grpc.StatusCode.OK}


def test_tools_work_at_the_port_of_the_api(sandbox):
    service = Service(sandbox)
    service.await_writes()
    port = f"http://{service.addresses[0]}/quorum"
    members = service.tool("members", port)
    assert all(address in members for address in service.addresses)
    service.tool("backup", port, "manual.backup")
    assert Path("manual.backup").stat().st_size > 0
    assert "controller" in service.tool("shell", "-server", port, "ls", "/")


def test_watcher_is_told_of_the_gap_after_a_restore_from_a_scheduled_backup(sandbox):
    service = Service(sandbox)
    service.await_writes()
    known = set(Path("backups").glob("*.backup"))
    newer = until("a backup is saved", lambda: set(Path("backups").glob("*.backup")) - known)
    shutil.copy(newer.pop(), "restored.backup")
    service.await_watcher()
    service.counts("pause")
    kill(*service.running.values())
    shutil.rmtree("data")

    began = time.monotonic()
    service.start(0, 1, 2, options=["--restore", "restored.backup"])
    print(f"the restored service is ready after {time.monotonic() - began:.0f} s")
    until("the watcher is told of the gap", lambda: service.counts("forget")["gaps"] == 1)
    assert service.await_watcher()["gaps"] == 1

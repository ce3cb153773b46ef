#!/usr/bin/env python3
"""Tests each alert rule and each query of the dashboard with the metrics of real servers, of the binary and of an embedded service.

    tests/system/test_alerts.py target/debug/{quorate,examples/scheduler,tls_service,work_service} [--only SCENARIO…]

A scenario causes a condition, and checks that its alerts fire. If it cannot cause one, it changes the values in real series, and its
line of output has "simulated". Without namespaces, helm, promtool or OpenSSL, exits with 77.
"""

import argparse
import json
import os
import re
import signal
import struct
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from ensemble import HOST
from harness.deployments import ALL, DEPLOY, Chart, Deployment, Embedded, WorkService, enter_namespaces, run, until
from harness.recording import RULES, Recording
from test_service_life import AUTHORITY, NEW_KEY
from wire import Closed, Writer

HOUR, DAY = 3_600, 86_400

# An embedded server has no configured list and no scheduled backups, and these services have no workers that could be refused.
ONLY_FOR_BINARY = {"QuorateMembersDiffer", "QuorateConnectionsRejected", "QuorateBackupOld", "QuorateBackupFails"}

FOR_WORK = {"QuorateJobWithoutHolder", "QuorateJobOverdue", "QuorateShardsWithoutOwner", "QuorateCrashLoop"}

# A scenario yields each recording with the alerts that must fire at its end, and what it has done. Without alerts, it must be quiet.
Findings = Iterator[tuple[Recording, list[str], str]]


def record(servers: Deployment, minutes: int, before_each: Callable[[int], object] = lambda _: None) -> Recording:
    recording = Recording()
    for minute in range(minutes):
        before_each(minute)
        recording.add([(servers.labels(n), servers.metrics(n) if n in servers.processes else None) for n in ALL])
    return recording


def check_dashboard(recording: Recording, of_work: bool = False) -> None:
    """Checks that each query about the servers, or about the work, has a result, with the labels of its legend."""
    dashboard = json.loads((DEPLOY / "monitoring/dashboard.json").read_text())
    variable = next(variable["query"] for variable in dashboard["templating"]["list"] if variable["name"] == "job")
    queries = [re.sub(r"label_values\((\w+), job\)", r'\1{job="$job"}', variable)]
    panels = [panel for panel in dashboard["panels"] if ("work_" in json.dumps(panel)) == of_work]
    for target in (target for panel in panels for target in panel["targets"]):
        without_label = "".join(f" unless on ({label}) vector(1)" for label in re.findall(r"{{(\w+)}}", target["legendFormat"]))
        queries.append(f"({target['expr']}){without_label}")
    recording.assert_results([query.replace("$job", "kubernetes-pods").replace("$__rate_interval", "4m") for query in queries], [])


def healthy(servers: Deployment) -> Findings:
    servers.start_until_ready(*ALL)
    until("the followers are synced", lambda: max(servers.value(n, "synced_followers") for n in ALL) == 2)
    recording = record(servers, 20, lambda minute: servers.write(minute % 3, f"node-{minute}"))
    check_dashboard(recording)
    yield recording, [], "healthy, and each query of the dashboard has a result"
    recording.alter("fsynctime_sum", lambda minute, _: minute * 200_000)
    yield recording, ["QuorateDiskSlow"], "simulated: slow syncs"
    if servers.kind == "embedded":
        # Its leader drops a stopped follower after a second, before that is far enough behind.
        recording.alter("learner_lag", lambda _, lag: lag + 20_000)
        yield recording, ["QuorateLearnerLags"], "simulated: a lag"
        # It tries no snapshot that might not fit on its only disk.
        recording.alter("snapshot_error_count", lambda minute, _: minute // 10)
        yield recording, ["QuorateSnapshotsFail"], "simulated: a failed snapshot"


def servers_fail(servers: Deployment) -> Findings:
    servers.start_until_ready(*ALL)
    leader, first, second = servers.leader_and_followers()
    servers.kill(first)
    until("the leader misses its follower", lambda: servers.value(leader, "synced_followers") == 1)
    yield record(servers, 12), ["QuorateServerDown", "QuorateVoterMissing"], "a follower is killed"

    def restart(_: int) -> None:
        servers.kill(second)
        until("the leader has lost its quorum", lambda: servers.value(leader, "serving") == 0)
        servers.start_until_ready(second)

    yield record(servers, 19, restart), ["QuorateElectionsRepeat"], "the other follower restarts again and again"
    servers.kill(second)
    until("the last server reports the outage", lambda: servers.value(leader, "not_serving") and servers.value(leader, "problems"))
    recording = record(servers, 7)
    yield recording, ["QuorateNoQuorum", "QuorateServerNotServing", "QuorateOperatorNeeded"], "both followers are killed"
    for _ in range(3):
        recording.add([])
    yield recording, ["QuorateNoServers"], "the targets are gone"


def volume_snapshots(servers: Deployment) -> Findings:
    servers.start_until_ready(*ALL)
    servers.restore_from_staggered_snapshots()
    until("each server reports the outage", lambda: all(servers.value(n, "problems") for n in ALL))
    # The recording spans more than one attempt to lead, which lasts up to 20 seconds with the chart's settings.
    recording = record(servers, 50, lambda _: time.sleep(0.5))
    recording.assert_results([], ["min_over_time(problems[1h]) == 0"])
    yield recording, ["QuorateOperatorNeeded"], "all volumes are restored from snapshots"


def two_ensembles(servers: Deployment) -> Findings:
    empty = [servers.snapshot(n) for n in ALL]
    servers.start_until_ready(*ALL)
    servers.write(0, "first")
    servers.kill(*ALL)
    of_first = servers.snapshot(0)
    for n in ALL:
        servers.restore(n, empty[n])
    servers.start_until_ready(*ALL)
    servers.kill(0)
    servers.restore(0, of_first)
    servers.start(0)
    until("a server notices the other ensemble", lambda: any(servers.value(n, "other_ensemble_servers") for n in ALL))
    yield record(servers, 3), ["QuorateTwoEnsembles"], "a server has the volume of an earlier ensemble"


def leave_free(path: Path, size: int) -> None:
    disk = os.statvfs(path)
    run("fallocate", "--length", str(disk.f_bavail * disk.f_frsize - size), path / "filler")


def full_disk(servers: Deployment) -> Findings:
    # A tmpfs takes as much memory as it contains.
    run("mount", "-o", "remount,size=128M", servers.volume(0))
    servers.start_until_ready(*ALL)
    leave_free(servers.volume(0), 10 << 20)
    until("the server has measured its disk", lambda: servers.value(0, "free_disk_bytes") <= 10 << 20)
    yield record(servers, 7), ["QuorateDiskAlmostFull"], "a disk of 128 MiB has 10 MiB left"


def set_many(servers: Chart, n: int, count: int) -> None:
    session, request = servers.session(n), Writer().string("/").buffer(b"").int(-1).bytes()
    for first in range(1, count, 250):
        for xid in range(first, first + 250):
            session.send(struct.pack(">ii", xid, 5) + request)
        for _ in range(250):
            session.receive()
    session.drop()


def lagging_follower(servers: Chart) -> Findings:
    servers.configure(ALL, "syncLimit=1000")
    servers.start_until_ready(*ALL)
    leader, follower, _ = servers.leader_and_followers()
    servers.processes[follower].send_signal(signal.SIGSTOP)
    set_many(servers, leader, 10_500)
    recording = Recording()
    for _ in range(7):
        recording.add([(servers.labels(leader), servers.metrics(leader))])
    yield recording, ["QuorateLearnerLags"], "a follower is paused during 10,500 writes"


def failing_snapshots(servers: Chart) -> Findings:
    servers.mount(servers.home(0) / "log-volume", "10G")
    run("mount", "-o", "remount,size=1M", servers.volume(0))
    servers.configure([0], f"dataLogDir={servers.home(0) / 'log-volume'}", "snapCount=100")
    servers.configure([1, 2], "snapCount=100")
    servers.start_until_ready(*ALL)

    def fails_after_writes() -> bool:
        set_many(servers, 0, 250)
        return servers.value(0, "snapshot_error_count") > 0

    def fill_and_write(minute: int) -> None:
        if minute == 1:
            leave_free(servers.volume(0), 0)
            until("a snapshot fails", fails_after_writes)

    yield record(servers, 4, fill_and_write), ["QuorateSnapshotsFail"], "the disk for snapshots is full"


def wrong_settings(servers: Chart) -> Findings:
    servers.start_until_ready(*ALL)
    servers.kill(0)
    backups = servers.home(0) / "backups"
    backups.mkdir()
    (backups / time.strftime("quorate-1-%Y%m%dT%H%M%SZ.backup", time.gmtime(time.time() - 3 * DAY))).touch()
    run("mount", "--bind", "-o", "ro", backups, backups)
    servers.configure([0], f"backup.dir={backups}", "maxClientCnxns=1", f"server.4={HOST}:2888:3888:observer")
    servers.start_until_ready(0)
    until("the backup has failed", lambda: servers.value(0, "backup_failures") and servers.value(0, "last_backup"))
    until("the server has the stored members", lambda: servers.value(0, "configured_members_differ"))
    recording = record(servers, 62)
    yield recording, ["QuorateBackupFails", "QuorateBackupOld"], "the directory with a backup of three days ago is read-only"
    yield recording, ["QuorateMembersDiffer"], "one configuration lists a fourth server"

    def connect(_: int) -> None:
        with suppress(Closed, ConnectionError):
            servers.session(0).drop()

    first = servers.session(0)
    yield record(servers, 19, connect), ["QuorateConnectionsRejected"], "a host keeps exceeding maxClientCnxns"
    first.drop()


def issue(folder: Path, age: int, left: int) -> None:
    """Writes `own.crt` and `own.key`, from the CA in `authority.crt`. The times are in seconds."""
    start, end = (time.strftime("%Y%m%d%H%M%SZ", time.gmtime(time.time() + offset)) for offset in (-age, left))
    names = "subjectAltName=DNS:replicas.quorate" + "".join(f",DNS:server-{n + 1}.0000000000000001.quorate" for n in ALL)
    run("openssl", *f"req {NEW_KEY} -subj /CN=own -addext {names} -keyout own.key -out request".split(), cwd=folder)
    signer = "-config authority.cfg -name authority -cert authority.crt -keyfile authority.key -md sha256"
    run("openssl", *f"ca -batch -notext {signer} -startdate {start} -enddate {end} -in request -out own.crt".split(), cwd=folder)


def renewals(folder: Path, record_with_new_files: Callable[[], Recording]) -> Findings:
    (folder / "authority.cfg").write_text(AUTHORITY)
    (folder / "issued").touch()
    run("openssl", *f"req -x509 {NEW_KEY} -days 365 -subj /CN=ca -keyout authority.key -out authority.crt".split(), cwd=folder)
    for age, left, is_due, what in [
        (16 * HOUR, 8 * HOUR, False, "a certificate for a day has 8 hours left"),
        (20 * HOUR, 4 * HOUR, True, "a certificate for a day has 4 hours left"),
        (75 * DAY, 15 * DAY, False, "a certificate for 90 days has 15 left"),
        (77 * DAY, 13 * DAY, True, "a certificate for 90 days has 13 left"),
    ]:
        issue(folder, age, left)
        recording = record_with_new_files()
        yield recording, ["QuorateCertificateExpires"] if is_due else [], what
    recording.remove("certificate_renewal_due")
    yield recording, ["QuorateCertificateExpires"], "the same without the metric certificate_renewal_due, as before 0.1.7"


def certificates(servers: Chart) -> Findings:
    files = {"keyStore.location": "own.crt", "keyStore.keyLocation": "own.key", "trustStore.location": "authority.crt"}
    settings = [f"ssl.quorum.{key}={servers.folder / name}" for key, name in files.items()]
    servers.configure(ALL, "sslQuorum=true", "quorumInsecureTrustedNetwork=false", *settings)

    def restart_and_record() -> Recording:
        servers.start_until_ready(*ALL)
        until("the servers export the expiry", lambda: all(servers.value(n, "certificate_expiry") for n in ALL))
        recording = record(servers, 3)
        servers.kill(*ALL)
        return recording

    yield from renewals(servers.folder, restart_and_record)


def embedded_certificates(servers: Embedded, program: Path) -> Findings:
    """The example `scheduler` has a secret instead of certificates. So this runs `tls_service` with its labels."""

    def start_and_record() -> Recording:
        addresses = [f"{HOST}:{port}" for port in servers.http_ports]
        pipe, recording = subprocess.PIPE, Recording()
        with ExitStack() as stack:
            replicas = []
            for n, address in enumerate(addresses):
                log = stack.enter_context((servers.home(n) / "log").open("a"))
                command = [str(program), str(servers.data(n)), address, address, *addresses]
                process = subprocess.Popen(command, cwd=servers.folder, stdin=pipe, stdout=pipe, stderr=log, text=True)
                stack.callback(stack.enter_context(process).kill)
                replicas.append(process)

            def scrape() -> list[str]:
                for replica in replicas:
                    print("metrics", file=replica.stdin, flush=True)
                return [json.loads(replica.stdout.readline()) for replica in replicas if replica.stdout]

            def is_healthy() -> bool:
                texts = "".join(scrape())
                return texts.count("\nserving 1") == 3 and "\nsynced_followers 2" in texts and "\ncertificate_expiry 0" not in texts

            until("the replicas serve", is_healthy)
            for _ in range(3):
                recording.add([(servers.labels(n), text) for n, text in enumerate(scrape())])
        return recording

    yield from renewals(servers.folder, start_and_record)


def healthy_rollout(servers: WorkService) -> Findings:
    servers.start_until_ready(*ALL)
    servers.put(0, "/nodes/troubles", '{"returning_job": "reindex"}')
    servers.put(0, "/refunds", "not a number")

    def roll(minute: int) -> None:
        n, step = divmod(minute, 4)
        if n in ALL and step == 1:
            servers.processes[n].terminate()
            assert servers.processes.pop(n).wait() == 0
        elif n in ALL and step == 2:
            servers.start_until_ready(n)
        time.sleep(0.2)

    recording = record(servers, 30, roll)
    recording.assert_results([], ['max_over_time(ALERTS{alertstate="firing"}[30m])'])
    check_dashboard(recording, of_work=True)
    yield record(servers, 3), [], "a rollout with a returned job and a bad item, and each query of the dashboard has a result"


def crash_loops(servers: WorkService) -> Findings:
    servers.start_until_ready(*ALL)
    servers.put(0, "/nodes/troubles", '{"failing_job": "mailer", "failing_shard": 17}')
    # The backoff grows to 30 seconds, so a real minute has at least two failures. These minutes last 15 seconds.
    recording = record(servers, 19, lambda minute: time.sleep(15 if minute else 0))
    recording.assert_results([f'ALERTS{{kind="{kind}",alertstate="firing"}}' for kind in ("job", "shards")], ["problems > 0"])
    yield recording, ["QuorateCrashLoop"], "a job and a shard keep failing"


def stalled_work(servers: WorkService) -> Findings:
    servers.start_until_ready(*ALL)
    servers.make_run_overdue()
    yield record(servers, 7), ["QuorateJobOverdue"], "an hourly run that was due two hours ago hangs"
    servers.put(0, "/nodes/troubles", '{"set_up_hangs": true}')
    for n in ALL:
        servers.put(n, "/close")
    until("no replica works", lambda: all(servers.value(n, "work_shards_unowned") == 32 for n in ALL))
    yield record(servers, 7), ["QuorateJobWithoutHolder", "QuorateShardsWithoutOwner"], "each replica's set-up hangs in a new session"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for program in ("quorate", "scheduler", "tls_service", "work_service"):
        parser.add_argument(program, type=lambda path: Path(path).resolve())
    parser.add_argument("--only", nargs="+", metavar="SCENARIO")
    arguments = parser.parse_args()
    enter_namespaces(["promtool", "openssl", "fallocate"])

    def tls_service(servers: Embedded) -> Findings:
        return embedded_certificates(servers, arguments.tls_service)

    alerts = set(re.findall(r"- alert: (\w+)", RULES)) - FOR_WORK
    common: list[Callable[[Any], Findings]] = [healthy, servers_fail, volume_snapshots, two_ensembles, full_disk]
    of_work: list[Callable[[Any], Findings]] = [healthy_rollout, crash_loops, stalled_work]
    for kind, program, scenarios, expected in [
        (Chart, arguments.quorate, [*common, lagging_follower, failing_snapshots, wrong_settings, certificates], alerts),
        (Embedded, arguments.scheduler, [*common, tls_service], alerts - ONLY_FOR_BINARY),
        (WorkService, arguments.work_service, of_work, FOR_WORK),
    ]:
        fired: set[str] = set()
        for scenario in (scenario for scenario in scenarios if not arguments.only or scenario.__name__ in arguments.only):
            with kind(program) as servers:
                for recording, firing, what in scenario(servers):
                    if firing:
                        recording.assert_firing(*firing)
                    else:
                        recording.assert_quiet()
                    fired.update(firing)
                    print(f"{servers.kind}: {what}: {', '.join(firing) or 'no alert'}", flush=True)
        assert arguments.only or fired == expected, f"no scenario tests {expected - fired}"


if __name__ == "__main__":
    main()

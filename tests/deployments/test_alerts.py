"""Each alert rule and each query of the dashboard, with the metrics of real servers, of the binary and of an embedded service.

A test causes a condition, and checks that its alerts fire. If it cannot cause one, it alters the values in real series.
"""

import fcntl
import json
import os
import re
import signal
import struct
import time
from collections import defaultdict
from contextlib import ExitStack, suppress

import pytest
from harness.certificates import Authority
from harness.deployments import ALL, Chart, Embedded, WorkService
from harness.namespaces import needs_namespaces
from harness.ports import HOST
from harness.recording import RULES, Recording
from harness.sandbox import DEPLOY, kill, needs, run, stop, until
from harness.wire import Closed, Writer

HOUR, DAY = 3_600, 86_400

# These services have no configured list, no scheduled backups, and no workers that could be refused.
ONLY_FOR_BINARY = {"QuorateMembersDiffer", "QuorateConnectionsRejected", "QuorateBackupOld", "QuorateBackupOverdue", "QuorateBackupFails"}

FOR_WORK = {"QuorateJobWithoutHolder", "QuorateJobOverdue", "QuorateShardsWithoutOwner", "QuorateCrashLoop", "QuorateQueueStalled"}

# The alerts that have fired so far, for each kind of deployment.
fired: dict[type, set[str]] = defaultdict(set)


@pytest.fixture(autouse=True)
def prerequisites():
    needs_namespaces()
    needs("helm", "promtool", "openssl", "fallocate")


@pytest.fixture(params=[Chart, Embedded])
def servers(request, sandbox):
    return request.param(sandbox)


def record(servers, minutes, before_each=lambda minute: None):
    recording = Recording(servers)
    for minute in range(minutes):
        before_each(minute)
        recording.add({n: servers.metrics(n) if n in servers.processes else None for n in ALL})
    return recording


def assert_firing(recording, *alerts):
    recording.assert_results([f'ALERTS{{alertname="{alert}",alertstate="firing"}}' for alert in alerts], [])
    fired[type(recording.servers)].update(alerts)


def check_dashboard(recording, of_work=False):
    """Checks that each query about the servers, or about the work, has a result, with the labels of its legend."""
    dashboard = json.loads((DEPLOY / "monitoring/dashboard.json").read_text())
    variable = next(variable["query"] for variable in dashboard["templating"]["list"] if variable["name"] == "job")
    queries = [re.sub(r"label_values\((\w+), job\)", r'\1{job="$job"}', variable)]
    panels = [panel for panel in dashboard["panels"] if ("work_" in json.dumps(panel)) == of_work]
    for target in (target for panel in panels for target in panel["targets"]):
        without_label = "".join(f" unless on ({label}) vector(1)" for label in re.findall(r"{{(\w+)}}", target["legendFormat"]))
        queries.append(f"({target['expr']}){without_label}")
    recording.assert_results([query.replace("$job", "kubernetes-pods").replace("$__rate_interval", "4m") for query in queries], [])


def test_healthy_servers_fill_the_dashboard_and_alert_only_with_altered_metrics(servers):
    servers.start_until_ready(*ALL)
    until("the followers are synced", lambda: max(servers.value(n, "synced_followers") for n in ALL) == 2)
    recording = record(servers, 20, lambda minute: servers.write(minute % 3, f"node-{minute}"))
    check_dashboard(recording)
    recording.assert_quiet()
    recording.alter("fsynctime_sum", lambda minute, _: minute * 200_000)
    assert_firing(recording, "QuorateDiskSlow")
    recording.alter("rollout_problems", lambda _minute, _value: 1)
    assert_firing(recording, "QuorateRolloutUnfinished")
    if isinstance(servers, Embedded):
        # Its leader drops a stopped follower after a second, before that is far enough behind.
        recording.alter("learner_lag", lambda _, lag: lag + 20_000)
        assert_firing(recording, "QuorateLearnerLags")
        # It tries no snapshot that might not fit on its only disk.
        recording.alter("snapshot_error_count", lambda minute, _: minute // 10)
        assert_firing(recording, "QuorateSnapshotsFail")


def test_each_stage_of_an_outage_fires_its_alerts(servers):
    servers.start_until_ready(*ALL)
    leader, first, second = servers.leader_and_followers()
    servers.kill(first)
    until("the leader misses its follower", lambda: servers.value(leader, "synced_followers") == 1)
    assert_firing(record(servers, 12), "QuorateServerDown", "QuorateVoterMissing")

    def restart(_):
        servers.kill(second)
        until("the leader has lost its quorum", lambda: servers.value(leader, "serving") == 0)
        servers.start_until_ready(second)

    assert_firing(record(servers, 19, restart), "QuorateElectionsRepeat")
    servers.kill(second)
    until("the last server reports the outage", lambda: servers.value(leader, "not_serving") and servers.value(leader, "problems"))
    recording = record(servers, 7)
    assert_firing(recording, "QuorateNoQuorum", "QuorateServerNotServing", "QuorateOperatorNeeded")
    # The pods are gone, so Prometheus has no targets.
    for _ in range(3):
        recording.add({})
    assert_firing(recording, "QuorateNoServers")


def test_restore_from_volume_snapshots_calls_the_operator(servers):
    servers.start_until_ready(*ALL)
    servers.restore_from_staggered_snapshots()
    until("each server reports the outage", lambda: all(servers.value(n, "problems") for n in ALL))
    # The recording spans more than one attempt to lead, which lasts up to 20 seconds with the chart's settings.
    recording = record(servers, 50, lambda _: time.sleep(0.5))
    recording.assert_results([], ["min_over_time(problems[1h]) == 0"])
    assert_firing(recording, "QuorateOperatorNeeded")


def test_volume_of_an_earlier_ensemble_is_reported_as_split_brain(servers):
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
    assert_firing(record(servers, 3), "QuorateTwoEnsembles")


def leave_free(path, size):
    disk = os.statvfs(path)
    run("fallocate", "--length", str(disk.f_bavail * disk.f_frsize - size), path / "filler")


def test_almost_full_disk_is_reported(servers):
    # A tmpfs takes as much memory as it contains.
    run("mount", "-o", "remount,size=128M", servers.volume(0))
    servers.start_until_ready(*ALL)
    leave_free(servers.volume(0), 10 << 20)
    until("the server has measured its disk", lambda: servers.value(0, "free_disk_bytes") <= 10 << 20)
    assert_firing(record(servers, 7), "QuorateDiskAlmostFull")


def set_many(servers, n, count):
    session, request = servers.session(n), Writer().string("/").buffer(b"").int(-1).bytes()
    for first in range(1, count, 250):
        for xid in range(first, first + 250):
            session.send(struct.pack(">ii", xid, 5) + request)
        for _ in range(250):
            session.receive()
    session.drop()


def test_paused_follower_is_reported_as_lagging(sandbox):
    servers = Chart(sandbox)
    servers.configure(ALL, "syncLimit=1000")
    servers.start_until_ready(*ALL)
    leader, follower, _ = servers.leader_and_followers()
    servers.processes[follower].send_signal(signal.SIGSTOP)
    set_many(servers, leader, 10_500)
    recording = Recording(servers)
    for _ in range(7):
        recording.add({leader: servers.metrics(leader)})
    assert_firing(recording, "QuorateLearnerLags")


def test_snapshots_that_fail_on_a_full_disk_are_reported(sandbox):
    servers = Chart(sandbox)
    servers.mount(servers.home(0) / "log-volume", "10G")
    run("mount", "-o", "remount,size=1M", servers.volume(0))
    servers.configure([0], f"dataLogDir={servers.home(0) / 'log-volume'}", "snapCount=100")
    servers.configure([1, 2], "snapCount=100")
    servers.start_until_ready(*ALL)

    def fails_after_writes():
        set_many(servers, 0, 250)
        return servers.value(0, "snapshot_error_count") > 0

    def fill_and_write(minute):
        if minute == 1:
            leave_free(servers.volume(0), 0)
            until("a snapshot fails", fails_after_writes)

    assert_firing(record(servers, 4, fill_and_write), "QuorateSnapshotsFail")


def test_each_wrong_setting_fires_its_alerts(sandbox):
    """One server has a read-only directory with an old backup, lists a fourth member, and allows too few connections."""
    servers = Chart(sandbox)
    servers.start_until_ready(*ALL)
    servers.kill(0)
    backups = servers.home(0) / "backups"
    backups.mkdir()
    (backups / time.strftime("quorate-1-%Y%m%dT%H%M%SZ.backup", time.gmtime(time.time() - 3 * DAY))).touch()
    sandbox.mount("--bind", "-o", "ro", backups, at=backups)
    servers.configure([0], f"backup.dir={backups}", "maxClientCnxns=1", f"server.4={HOST}:2888:3888:observer")
    servers.start_until_ready(0)
    until("the backup has failed", lambda: servers.value(0, "backup_failures") and servers.value(0, "last_backup"))
    until("the server has the stored members", lambda: servers.value(0, "configured_members_differ"))
    recording = record(servers, 62)
    assert_firing(recording, "QuorateBackupFails", "QuorateBackupOld", "QuorateMembersDiffer")

    def connect(_):
        with suppress(Closed, ConnectionError):
            servers.session(0).drop()

    first = servers.session(0)
    assert_firing(record(servers, 19, connect), "QuorateConnectionsRejected")
    first.drop()


def test_backup_that_hangs_fires_an_alert(sandbox):
    """This process holds a lease on each old backup, so the server blocks for 45 s when it opens one, as at a dead NFS server."""
    servers = Chart(sandbox)
    servers.start_until_ready(*ALL)
    servers.kill(0)
    backups = servers.home(0) / "backups"
    backups.mkdir()
    with ExitStack() as leases:
        # The kernel asks for a lease back with this signal.
        leases.callback(signal.signal, signal.SIGIO, signal.signal(signal.SIGIO, signal.SIG_IGN))
        for day in range(1, 10):
            old = leases.enter_context((backups / f"quorate-1-2020010{day}T000000Z.backup").open("w"))
            fcntl.fcntl(old, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        servers.configure([0], f"backup.dir={backups}")
        servers.start_until_ready(0)
        recording = record(servers, 64)
    recording.assert_results([], ["backup_failures > 0", "last_backup > 0"])
    assert_firing(recording, "QuorateBackupOverdue")


def check_renewals(record_with_new_files):
    authority, hosts = Authority(), ["replicas.quorate", *(f"server-{n + 1}.0000000000000001.quorate" for n in ALL)]
    for age, left, is_due in [
        (16 * HOUR, 8 * HOUR, False),
        (20 * HOUR, 4 * HOUR, True),
        (75 * DAY, 15 * DAY, False),
        (77 * DAY, 13 * DAY, True),
    ]:
        authority.issue("own", hosts, left, age)
        recording = record_with_new_files()
        if is_due:
            assert_firing(recording, "QuorateCertificateExpires")
        else:
            recording.assert_quiet()


def test_certificate_of_the_binary_is_reported_once_its_renewal_is_due(sandbox):
    servers = Chart(sandbox)
    files = {"keyStore.location": "own.crt", "keyStore.keyLocation": "own.key", "trustStore.location": "authority.crt"}
    settings = [f"ssl.quorum.{key}={sandbox.folder / name}" for key, name in files.items()]
    servers.configure(ALL, "sslQuorum=true", "quorumInsecureTrustedNetwork=false", *settings)

    def restart_and_record():
        servers.start_until_ready(*ALL)
        until("the servers export the expiry", lambda: all(servers.value(n, "certificate_expiry") for n in ALL))
        recording = record(servers, 3)
        servers.kill(*ALL)
        return recording

    check_renewals(restart_and_record)


def test_certificate_of_a_service_is_reported_once_its_renewal_is_due(sandbox):
    # The example `scheduler` has a secret instead of certificates, so `tls_service` runs with its labels.
    servers = Embedded(sandbox, "tls_service")
    addresses = servers.addresses()

    def restart_and_record():
        replicas = [
            sandbox.start(f"server-{n}", servers.program, servers.data(n), address, address, *addresses, answers=True)
            for n, address in enumerate(addresses)
        ]

        def scrape():
            return {n: json.loads(replica.ask("metrics")) for n, replica in enumerate(replicas)}

        def is_healthy():
            texts = "".join(scrape().values())
            return texts.count("\nserving 1") == 3 and "\nsynced_followers 2" in texts and "\ncertificate_expiry 0" not in texts

        # A shard can move again when the last replica joins.
        def scrape_if_all_are_owned():
            texts = scrape()
            return all(re.search(r"\nwork_shards_unowned{.*} 0\n", text) for text in texts.values()) and texts

        until("the replicas serve", is_healthy)
        recording = Recording(servers)
        for _ in range(3):
            recording.add(until("all shards have owners", scrape_if_all_are_owned))
        kill(*replicas)
        return recording

    check_renewals(restart_and_record)


def test_rollout_with_a_returned_job_and_a_bad_item_fills_the_dashboard_without_alerts(sandbox):
    servers = WorkService(sandbox)
    servers.start_until_ready(*ALL)
    servers.put(0, "/nodes/troubles", '{"returning_job": "reindex"}')
    servers.put(0, "/refunds", "not a number")

    def roll(minute):
        n, step = divmod(minute, 4)
        if n in ALL and step == 1:
            stop(servers.processes.pop(n))
        elif n in ALL and step == 2:
            servers.start_until_ready(n)
        time.sleep(0.2)

    recording = record(servers, 30, roll)
    recording.assert_results([], ['max_over_time(ALERTS{alertstate="firing"}[30m])'])
    check_dashboard(recording, of_work=True)
    record(servers, 3).assert_quiet()


def test_job_and_shard_that_keep_failing_are_reported_as_crash_loops(sandbox):
    servers = WorkService(sandbox)
    servers.start_until_ready(*ALL)
    servers.put(0, "/nodes/troubles", '{"failing_job": "mailer", "failing_shard": 17}')
    # The backoff grows to 30 seconds, so a real minute has at least two failures. These minutes last 15 seconds.
    recording = record(servers, 19, lambda minute: time.sleep(15 if minute else 0))
    recording.assert_results([f'ALERTS{{kind="{kind}",alertstate="firing"}}' for kind in ("job", "shards")], ["problems > 0"])
    assert_firing(recording, "QuorateCrashLoop")


def test_hanging_run_and_hanging_set_up_are_reported(sandbox):
    servers = WorkService(sandbox)
    servers.start_until_ready(*ALL)
    servers.make_run_overdue()
    assert_firing(record(servers, 7), "QuorateJobOverdue")
    servers.put(0, "/nodes/troubles", '{"set_up_hangs": true}')
    for n in ALL:
        servers.put(n, "/close")
    until("no replica works", lambda: all(servers.value(n, "work_shards_unowned") == 32 for n in ALL))
    assert_firing(record(servers, 7), "QuorateJobWithoutHolder", "QuorateShardsWithoutOwner")


def test_queues_with_a_hung_handler_or_without_a_consumer_are_reported(sandbox):
    servers = WorkService(sandbox)
    servers.start_until_ready(*ALL)
    servers.put(0, "/refunds", "hang")
    servers.put(1, "/queues/forgotten", "7")
    record(servers, 17).assert_quiet()
    # The alert needs a real minute.
    time.sleep(60)
    recording = record(servers, 17)
    recording.assert_results([f'ALERTS{{path="/queues/{name}",alertstate="firing"}}' for name in ("refunds", "forgotten")], [])
    assert_firing(recording, "QuorateQueueStalled")


def test_each_rule_has_fired_in_the_tests_above():
    alerts = set(re.findall(r"- alert: (\w+)", RULES)) - FOR_WORK
    assert fired == {Chart: alerts, Embedded: alerts - ONLY_FOR_BINARY, WorkService: FOR_WORK}

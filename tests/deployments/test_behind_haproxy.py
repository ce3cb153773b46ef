"""Three replicas of the example `scheduler`, each behind HAProxy, so that the quorum crosses it by an upgrade of HTTP."""

import secrets
from pathlib import Path

from harness.sandbox import free_addresses, run, stop, until
from harness.web import are_ready, request, start_haproxy


def run_jobs(sandbox, addresses, prefix):
    names = [f"{prefix}-{number}" for number in range(30)]
    for number, name in enumerate(names):
        url = f"http://{addresses[number % len(addresses)]}/jobs/{name}"
        until(f"{name} is accepted", lambda url=url: request(url, b"content")[0] == 202)
    until("all jobs have run", lambda: all(f"job {name}: content" in sandbox.log("replicas") for name in names))


def test_replicas_and_tools_reach_the_quorum_through_the_proxy_also_after_a_stop(sandbox):
    fronts = free_addresses(3)
    backs = dict(zip(fronts, free_addresses(3)))
    Path("secret").write_text(secrets.token_hex(32) + "\n")
    start_haproxy(sandbox, "".join(f"listen {front}\n  mode http\n  bind {front}\n  server app {backs[front]}\n" for front in fronts))
    scheduler = sandbox.program("examples/scheduler")
    replicas = [sandbox.start("replicas", scheduler, front, *fronts, env={"LISTEN": backs[front]}) for front in fronts]
    until("all are ready", lambda: are_ready(*fronts))
    run_jobs(sandbox, fronts, "first")

    members = run(sandbox.program("quorate"), "members", "--secret-file", "secret", f"http://{fronts[0]}/quorum")
    assert all(front in members for front in fronts), members

    stop(replicas[0])
    run_jobs(sandbox, fronts[1:], "second")

"""The example `scheduler` and the tool `steady_service` behind HAProxy, which checks the readiness and never retries."""

import re
import secrets
import time
from collections import Counter
from pathlib import Path

from harness.sandbox import free_addresses, stop, until
from harness.web import are_ready, request, start_haproxy, steady_load

REQUESTS_PER_SECOND = 120
# An election makes all replicas unready at once. So the load balancer drops a replica only after two seconds.
BALANCER = """listen app
  mode http
  bind {front}
  retries 0
  option httpchk GET /quorate/health/ready
  timeout check 2s
  default-server check inter 250 rise 1 fall 8
"""
# The drain delay is longer than the load balancer needs to notice a stop.
ENVIRONMENT = {"DRAIN_SECONDS": "3", "NO_COLOR": "1", "RUST_LOG": "info"}


def test_rollouts_and_scaling_fail_no_request_and_log_no_warning(sandbox, is_long):
    front, *addresses = free_addresses(7)
    scheduler, running = sandbox.program("examples/scheduler"), {}

    def put(job):
        return request(f"http://{front}/jobs/{job}", b"content", timeout=10)[0]

    def start(*some):
        for address in some:
            running[address] = sandbox.start("replicas", scheduler, address, *addresses, env=ENVIRONMENT, own_cpu_share=True)
        until("they are ready", lambda: are_ready(*some))
        # The load balancer must notice it too.
        time.sleep(0.5)

    Path("secret").write_text(secrets.token_hex(32))
    servers = "".join(f"  server app{number} {address}\n" for number, address in enumerate(addresses))
    start_haproxy(sandbox, BALANCER.format(front=front) + servers, own_cpu_share=True)
    start(*addresses[:3])
    until("jobs are accepted", lambda: all(put(f"first-{number}") == 202 for number in range(50)))

    with steady_load(REQUESTS_PER_SECOND, put) as results:
        for address in addresses[:3] * (10 if is_long else 3):
            stop(running.pop(address))
            start(address)
        start(*addresses[3:])
        stop(*map(running.pop, addresses[:3]))
        time.sleep(2)

    assert Counter(result.result() for result in results.values()) == {202: len(results)}
    assert " INFO " in sandbox.log("replicas"), "the replicas log nothing"
    assert not re.findall(r".* (?:WARN|ERROR) .*", sandbox.log("replicas"))


def test_rollout_cuts_no_item_or_run_and_hardly_delays_a_periodic_job(sandbox, is_long):
    front, *addresses = free_addresses(4)
    program, running = sandbox.program("steady_service"), {}

    def put(job):
        return request(f"http://{front}/jobs/{job}", b"", timeout=10)[0]

    def start(*some):
        for address in some:
            running[address] = sandbox.start("replicas", program, address, *addresses, own_cpu_share=True)
        until("they are ready", lambda: are_ready(*some))
        time.sleep(0.5)

    def logged(pattern):
        return re.findall(pattern, sandbox.log("replicas"))

    Path("secret").write_text(secrets.token_hex(32))
    servers = "".join(f"  server app{number} {address}\n" for number, address in enumerate(addresses))
    start_haproxy(sandbox, BALANCER.format(front=front) + servers, own_cpu_share=True)
    start(*addresses)
    until("jobs are accepted", lambda: all(put(f"first-{number}") == 202 for number in range(20)))

    with steady_load(REQUESTS_PER_SECOND // 2, put) as results:
        for address in addresses * (10 if is_long else 2):
            stop(running.pop(address))
            start(address)
    assert Counter(result.result() for result in results.values()) == {202: len(results)}
    until("all items are done", lambda: set(logged(r"item (\S+) ended")) >= set(results))
    stop(*running.values())

    for kind in "item", "run":
        begun = Counter(logged(rf"{kind} (\S+) began"))
        assert begun == Counter(set(logged(rf"{kind} (\S+) ended"))), f"a {kind} was cut or repeated"
    ticks = logged(r"item tick-(\d+) began")
    assert len(ticks) > 20
    assert ticks == sorted(ticks)
    delay = max(int(began) - int(due) for due, began in logged(r"run (\d+) began at (\d+)"))
    print(f"{len(results)} requests, {len(ticks)} runs, the latest by {delay} ms")
    assert delay <= 3_000

"""The counts and the events of the program of `docs/guide/service.md`."""

import secrets
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from harness.namespaces import needs_namespaces
from harness.sandbox import PATIENCE, run, stop, until
from harness.web import are_ready

ADDRESSES = ["127.0.0.1:8081", "127.0.0.1:8082", "127.0.0.1:8083"]
SHARDS = 16


def start(sandbox, address):
    return sandbox.start("replicas", sandbox.program("guide_service"), address.split(":")[1])


@pytest.fixture
def running(sandbox):
    # The program has fixed ports.
    needs_namespaces()
    Path("secret").write_text(secrets.token_hex(32))
    processes = {address: start(sandbox, address) for address in ADDRESSES}
    until("all are ready", lambda: are_ready(*ADDRESSES))
    return processes


def store(key, address=ADDRESSES[0]):
    """Follows redirects. Returns the count, or `None` after a 503, and the replica that responded."""
    with closing(HTTPConnection(address, timeout=PATIENCE)) as connection:
        connection.request("PUT", f"/notes/{key}", b"note")
        response = connection.getresponse()
        body = response.read()
    if response.status == 307:
        return store(key, urlsplit(response.getheader("location", "")).netloc)
    assert response.status in (200, 503)
    return int(body) if response.status == 200 else None, address


def test_counts_continue_when_a_shard_returns_to_a_replica(sandbox, running):
    keys, rounds = range(4 * SHARDS), []

    def store_all():
        with ThreadPoolExecutor(8) as threads:
            rounds.append(list(threads.map(lambda key: until("a note is stored", lambda: store(key)[0]), keys)))

    # While the third replica is down, the other two share all shards, so they get back those that they handed to it.
    for _ in range(2):
        stop(running[ADDRESSES[2]])
        store_all()
        running[ADDRESSES[2]] = start(sandbox, ADDRESSES[2])
        until("the third replica owns a shard", lambda: any(store(key)[1] == ADDRESSES[2] for key in keys))
        store_all()
    assert [counts for counts in zip(*rounds) if list(counts) != sorted(set(counts))] == []


def test_unreadable_count_fails_requests_until_it_is_repaired(sandbox, running):
    def shell(command, data):
        for shard in range(SHARDS):
            server = f"http://{ADDRESSES[0]}/quorum"
            run(sandbox.program("quorate"), "shell", "--secret-file", "secret", "-server", server, command, f"/count-{shard}", data)

    shell("create", "many")
    assert [store(7)[0] for _ in range(3)] == [None] * 3
    shell("set", "41")
    assert until("a note is stored", lambda: store(7)[0]) == 42
    assert all(process.poll() is None for process in running.values())


def test_subscriber_receives_events_until_the_signal(running):
    with closing(HTTPConnection(ADDRESSES[1], timeout=PATIENCE)) as connection:
        connection.request("GET", "/events")
        events = connection.getresponse()
        assert events.readline() + events.readline() == b"data: reload\n\n"
        until("a note is stored", lambda: store(7)[0])
        assert events.readline() + events.readline() == b"data: /notes/7\n\n"

        running[ADDRESSES[1]].terminate()
        # This raises an error if the response is truncated instead of ended.
        assert events.read() == b""
    assert store(7, ADDRESSES[1])[0], "the response ended only after the drain"

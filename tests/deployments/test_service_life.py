"""Three replicas with mutual TLS, whose links pass through HAProxy: renewals of their certificates, and a stop of all together."""

import time

import pytest
from harness.certificates import Authority
from harness.sandbox import free_addresses, kill, stop, until
from harness.web import start_haproxy

HOSTS = ["replicas.quorate"]
WORK_MILLISECONDS = [50, 1000, 3000]


class Service:
    def __init__(self, sandbox):
        self.sandbox, self.authority, self.replicas = sandbox, Authority(), []
        # The address of each replica at the proxy, and the one at which it listens.
        self.addresses = dict(zip(free_addresses(3), free_addresses(3)))
        self.start_proxy()

    def start_proxy(self):
        sections = (f"listen {front}\n  retries 0\n  bind {front}\n  server app {back}\n" for front, back in self.addresses.items())
        self.proxy = start_haproxy(self.sandbox, "".join(sections))

    def start(self):
        program = self.sandbox.program("tls_service")
        self.replicas = [
            self.sandbox.start("replicas", program, f"data-{front}", back, front, *self.addresses, answers=True)
            for front, back in self.addresses.items()
        ]
        self.await_ready()

    def await_ready(self):
        until("each is ready, and has four shards", lambda: self.ask_all("shards") == ["4"] * 3)

    def send(self, commands):
        for replica, command in zip(self.replicas, commands, strict=True):
            replica.tell(command)

    def answers(self):
        return [replica.answer() for replica in self.replicas]

    def ask_all(self, command):
        self.send([command] * 3)
        return self.answers()


@pytest.fixture
def service(sandbox):
    return Service(sandbox)


def write_until(service, end):
    while time.time() < end:
        assert service.ask_all("write") == ["ok"] * 3
        time.sleep(0.1)


def break_links(service):
    """Breaks all links, and writes through each replica meanwhile."""
    began = time.monotonic()
    kill(service.proxy)
    service.send(["write"] * 3)
    service.start_proxy()
    assert service.answers() == ["ok"] * 3
    print(f"the writes paused for {time.monotonic() - began:.1f} s")


def test_replicas_outlive_three_certificates_reject_invalid_ones_and_fail_no_write(service, is_long):
    lifetime = 120 if is_long else 30
    service.authority.issue("expired", HOSTS, 0)
    Authority("stranger").issue("foreign", HOSTS, 10 * lifetime)
    invalid = {"expired.crt expired.key": "valid only", "foreign.crt foreign.key": "authorities", "own.crt foreign.key": "key"}
    expiry = service.authority.issue("own", HOSTS, lifetime)
    service.start()
    for _ in range(3):
        write_until(service, expiry - lifetime / 3)
        previous_expiry, expiry = expiry, service.authority.issue("own", HOSTS, lifetime)
        assert service.ask_all("renew own.crt own.key") == ["ok"] * 3
        for files, reason in invalid.items():
            answers = service.ask_all(f"renew {files}")
            assert all(reason in answer for answer in answers), f"{files}: {answers}"
        # A certificate is still valid throughout its last second.
        write_until(service, previous_expiry + 1)
        break_links(service)
        service.await_ready()


def test_replicas_that_stop_together_save_their_work_within_ten_seconds(service):
    service.authority.issue("own", HOSTS, 3600)
    service.start()
    service.send([f"work {work}" for work in WORK_MILLISECONDS])
    assert service.answers() == ["ok"] * 3
    began = time.monotonic()
    stop(*service.replicas)
    assert time.monotonic() - began < 10

    service.start()
    service.send([f"saved {work}" for work in WORK_MILLISECONDS])
    # A replica that handles its signal late may be assigned further shards first.
    assert min(map(int, service.answers())) >= 4

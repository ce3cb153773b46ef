#!/usr/bin/env python3
"""Lets three real replicas with mutual TLS outlive their certificates, and stops three replicas together.

    tests/system/test_service_life.py target/debug/tls_service [--lifetime 120] [--only renew|stop]

The replicas renew their certificates three times. Each time, they must refuse invalid ones, and all links break once the previous
certificate has expired. No write may fail. Replicas that get SIGTERM together must each save their work, and end within ten seconds.
The links pass through HAProxy. Without that and OpenSSL, exits with 77.
"""

import argparse
import os
import select
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from ensemble import HOST, free_ports
from test_behind_haproxy import DEFAULTS, PATIENCE, until

NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
# Only `openssl ca` sets dates to the second, and it needs these settings.
AUTHORITY = """[authority]
database = issued
new_certs_dir = .
unique_subject = no
rand_serial = yes
copy_extensions = copy
policy = policy
[policy]
commonName = supplied
"""
WORK_MILLISECONDS = [50, 1000, 3000]


class Service(ExitStack):
    def __init__(self, program):
        super().__init__()
        self.program, self.replicas = program, []
        self.folder = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.log = self.enter_context((self.folder / "log").open("a"))
        self.push(lambda failure, *_: failure and print((self.folder / "log").read_text()))
        # The address of each replica at the proxy, and the one at which it listens.
        self.addresses = {f"{HOST}:{front}": f"{HOST}:{back}" for front, back in zip(free_ports(3), free_ports(3))}
        sections = (f"listen {front}\n  mode tcp\n  bind {front}\n  server app {back}\n" for front, back in self.addresses.items())
        (self.folder / "haproxy.cfg").write_text("global\n  maxconn 200\n" + DEFAULTS + "  retries 0\n" + "".join(sections))
        (self.folder / "authority.cfg").write_text(AUTHORITY)
        (self.folder / "issued").touch()
        for name in ("authority", "stranger"):
            self.openssl(f"req -x509 {NEW_KEY} -subj /CN={name} -keyout {name}.key -out {name}.crt")
        self.start_proxy()

    def openssl(self, arguments):
        done = subprocess.run(["openssl", *arguments.split()], cwd=self.folder, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr

    def issue(self, name, seconds, issuer="authority"):
        """Writes a certificate and its key. Returns the time of its expiry."""
        self.openssl(f"req {NEW_KEY} -subj /CN={name} -addext subjectAltName=DNS:replicas.quorate -keyout {name}.key -out request")
        expiry = int(time.time()) + seconds
        end = time.strftime("%Y%m%d%H%M%SZ", time.gmtime(expiry))
        signer = f"-config authority.cfg -name authority -cert {issuer}.crt -keyfile {issuer}.key -md sha256"
        self.openssl(f"ca -batch -notext {signer} -enddate {end} -in request -out {name}.crt")
        return expiry

    def run(self, *command):
        process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, text=True)
        self.callback(self.enter_context(process).kill)
        return process

    def start_proxy(self):
        self.proxy = self.run("haproxy", "-db", "-f", "haproxy.cfg")

    def start(self):
        self.replicas = [self.run(self.program, f"data-{front}", back, front, *self.addresses) for front, back in self.addresses.items()]
        self.await_ready()

    def await_ready(self):
        until("each is ready, and has four shards", lambda: self.ask_all("shards") == ["4"] * 3)

    def send(self, commands):
        for replica, command in zip(self.replicas, commands, strict=True):
            print(command, file=replica.stdin, flush=True)

    def answers(self):
        assert all(select.select([replica.stdout], [], [], PATIENCE)[0] for replica in self.replicas), "a replica does not answer"
        return [replica.stdout.readline().strip() for replica in self.replicas]

    def ask_all(self, command):
        self.send([command] * 3)
        return self.answers()


def assert_ok(answers):
    assert answers == ["ok"] * 3, answers


def write_until(service, end):
    """Writes through each replica, and returns the number of writes."""
    writes = 0
    while time.time() < end:
        assert_ok(service.ask_all("write"))
        writes += 3
        time.sleep(0.1)
    return writes


def break_links(service):
    """Breaks all links, and writes through each replica meanwhile. Returns the seconds until all have answered."""
    began = time.monotonic()
    service.proxy.kill()
    service.proxy.wait()
    service.send(["write"] * 3)
    service.start_proxy()
    assert_ok(service.answers())
    return time.monotonic() - began


def renew(service, lifetime):
    service.issue("expired", 0)
    service.issue("foreign", 10 * lifetime, issuer="stranger")
    invalid = {"expired.crt expired.key": "valid only", "foreign.crt foreign.key": "authorities", "own.crt foreign.key": "key"}
    expiry, writes, pauses = service.issue("own", lifetime), 0, []
    service.start()
    for _ in range(3):
        writes += write_until(service, expiry - lifetime / 3)
        previous_expiry, expiry = expiry, service.issue("own", lifetime)
        assert_ok(service.ask_all("renew own.crt own.key"))
        for files, reason in invalid.items():
            answers = service.ask_all(f"renew {files}")
            assert all(reason in answer for answer in answers), f"{files}: {answers}"
        # A certificate is still valid throughout its last second.
        writes += write_until(service, previous_expiry + 1)
        pauses.append(break_links(service))
        service.await_ready()
    return f"three renewals: none of {writes} writes has failed; the longest pause at a break was {max(pauses):.1f} s"


def stop_together(service):
    service.issue("own", 3600)
    service.start()
    service.send([f"work {work}" for work in WORK_MILLISECONDS])
    assert_ok(service.answers())
    began = time.monotonic()
    for replica in service.replicas:
        replica.terminate()
    assert [replica.wait(PATIENCE) for replica in service.replicas] == [0] * 3
    seconds = time.monotonic() - began

    service.start()
    service.send([f"saved {work}" for work in WORK_MILLISECONDS])
    saved = [int(answer) for answer in service.answers()]
    result = f"stopped together: the replicas have saved {saved} shards, and ended within {seconds:.1f} s"
    # A replica that handles its signal late may get further shards first.
    assert min(saved) >= 4 and seconds < 10, result
    return result


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=Path)
    parser.add_argument("--lifetime", type=int, default=120, help="of a certificate, in seconds")
    parser.add_argument("--only", choices=["renew", "stop"])
    arguments = parser.parse_args()
    os.environ["PATH"] += ":/usr/sbin"
    if not all(map(shutil.which, ["haproxy", "openssl"])):
        sys.exit(77)
    for name, scenario in [("renew", lambda it: renew(it, arguments.lifetime)), ("stop", stop_together)]:
        if arguments.only in (None, name):
            with Service(arguments.program.resolve()) as service:
                print(scenario(service), flush=True)


if __name__ == "__main__":
    main()

#!/usr/bin/env python3
"""Gives ZooKeeper and the program the same settings, and compares whom each lets in. Also mirrors a protected ZooKeeper.

    tests/system/test_protections.py target/debug/quorate

Needs Debian's openssl, default-jdk-headless and libzookeeper-java; exits with 77 without them.
"""

import glob
import os
import shutil
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from pathlib import Path

from ensemble import HOST, Ensemble, Server
from test_logins import DIGEST, JARS, sh, until, write

LIBRARIES = [*JARS, *(f"/usr/share/java/{name}.jar" for name in ("metrics-core", "snappy-java", "commons-io"))]
SASL = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider\n"
USERS = rf"""Server {{ {DIGEST} user_ann="a\101${{end}}" user_super="root" debug=true// user_eve="x"
  debug=true/* user_bob="x" */ / user_joe="x"
; }};"""


def start_zookeeper(server, flags):
    jars = ":".join([*LIBRARIES, *glob.glob("/usr/share/java/netty-*[a-z].jar")])
    java = ["java", "-XX:TieredStopAtLevel=1", "-cp", jars, "-Dzookeeper.admin.enableServer=false", *flags.split()]
    with open(server.log, "ab") as log:
        server.process = subprocess.Popen([*java, "org.apache.zookeeper.server.quorum.QuorumPeerMain", server.config], stderr=log)


@contextmanager
def serving(is_zookeeper, settings, flags):
    """Yields the server, or `None` if it refuses the settings."""
    server = Server(tempfile.mkdtemp(dir=Path.cwd()), 1)
    server.configure(f"clientPortAddress={HOST}\n{settings}")
    write(f"{server.home}/java.env", f'JVMFLAGS="{flags}"')
    start_zookeeper(server, flags) if is_zookeeper else server.start(PROGRAM)
    try:
        until("the server serves", lambda: server.mode() or server.process and server.process.poll())
        yield server if server.mode() else None
    finally:
        server.kill()


def client_file(user, password):
    jaas = write("client.jaas", f'Client {{ {DIGEST} username="{user}" password="{password}"; }};')
    return write("client.cfg", f"java.security.auth.login.config={jaas}")


def may(server, command, *login):
    options = ["-client-configuration", client_file(*login)] if login else []
    shell = [PROGRAM, "shell", "-server", f"{HOST}:{server.client}", *options, *command.split()]
    return subprocess.run(shell, capture_output=True, check=False).returncode == 0


def check_switches(flags):
    for key, is_open in [
        ("skipACL", lambda server: may(server, "create /a x sasl:ann:r") and may(server, "get /a")),
        ("sessionRequireClientSASLAuth", lambda server: may(server, "get /")),
    ]:
        for value in ["true", "True", "yes", "1", ""]:
            found = []
            for is_zookeeper in (True, False):
                with serving(is_zookeeper, f"{SASL}{key}={value}\n", flags) as server:
                    found.append("refused" if server is None else "open" if is_open(server) else "protected")
            print(f"{key}={value}: ZooKeeper is {found[0]}, quorate {found[1]}", flush=True)
            assert found[0] == found[1] or found[1] != "open" and value in ("yes", "1")


def check_users(flags):
    found = []
    for is_zookeeper in (True, False):
        with serving(is_zookeeper, f"{SASL}SASLAuthenticationProvider.superPassword=other\n", flags) as server:
            assert may(server, "create /sasl x sasl:ann:r") and may(server, "create /ip x ip:10.0.0.1:r")
            logins = [("ann", "aAz"), ("eve", "x"), ("bob", "x"), ("joe", "x"), ("super", "root"), ("super", "other")]
            found.append([(user, path) for user, word in logins for path in ("/", "/sasl", "/ip") if may(server, f"get {path}", user, word)])
    print(f"who reads what: {found[0]}", flush=True)
    assert found[0] == found[1] == [("ann", "/"), ("ann", "/sasl"), ("super", "/"), ("super", "/sasl")], found


def check_mirror(flags):
    sh("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=zk -addext subjectAltName=IP:127.0.0.1 -keyout key -out crt && cat key crt > pem")
    tls = f"sslQuorum=true\nssl.quorum.keyStore.location={Path('pem').resolve()}\n"
    tls += f"ssl.quorum.trustStore.location={Path('crt').resolve()}\n"
    tls += "ssl.quorum.keyStore.type=PEM\nssl.quorum.trustStore.type=PEM\n"
    login, new = f"{SASL}sessionRequireClientSASLAuth=true\n", Server(tempfile.mkdtemp(dir=Path.cwd()), 1)
    new.configure()
    for settings, attempts in [
        (login, [([], "requires a log-in"), (["--client-configuration", client_file("ann", "aAz")], "Following the leader")]),
        (tls, [([], "use TLS (sslQuorum)")]),
    ]:
        old = Ensemble(PROGRAM, 2, f"tickTime=2000\ninitLimit=30\nsyncLimit=30\n{settings}")
        try:
            for server in old.servers:
                start_zookeeper(server, flags)
            old.until_all_serve(240)
            for options, expected in attempts:
                with subprocess.Popen([PROGRAM, "mirror", *options, old.hosts(), new.config], stderr=subprocess.PIPE, text=True) as mirror:
                    line = mirror.stderr.readline() if mirror.stderr else ""
                    mirror.kill()
                print(line, end="", flush=True)
                assert expected in line
        finally:
            old.close(failed=False)


if __name__ == "__main__":
    PROGRAM = os.path.abspath(sys.argv[1])
    if not all(map(shutil.which, ["openssl", "java"])) or not all(map(os.path.exists, LIBRARIES)):
        sys.exit(77)
    with tempfile.TemporaryDirectory() as scratch:
        os.chdir(scratch)
        for check in (check_switches, check_users, check_mirror):
            check(f"-Djava.security.auth.login.config={write('jaas', USERS)} -Dend=z")

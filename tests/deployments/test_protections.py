"""ZooKeeper and quorate get the same settings, and must admit the same clients. `quorate mirror` meets a protected ZooKeeper."""

import subprocess
from pathlib import Path

import pytest
from harness.java import DIGEST, JAAS_FLAG, SASL_PROVIDER, SYSTEMS, needs_zookeeper, start_with_flags
from harness.ports import HOST
from harness.sandbox import kill, needs, sh, until, write
from harness.servers import Server, Servers

USERS = rf"""Server {{ {DIGEST} user_ann="a\101${{end}}" user_super="root" debug=true// user_eve="x"
  debug=true/* user_bob="x" */ / user_joe="x"
; }};"""


@pytest.fixture
def flags(sandbox):
    needs_zookeeper()
    return f"{JAAS_FLAG}{write('jaas', USERS)} -Dend=z"


def start(sandbox, system, settings, flags):
    """Returns the server, or `None` if it rejects the settings."""
    server = Server(sandbox, name=system)
    server.configure(f"clientPortAddress={HOST}\n{SASL_PROVIDER}{settings}")
    start_with_flags(server, system, flags)
    return server if server.serves_after_startup() else None


def client_file(user, password):
    jaas = write("client.jaas", f'Client {{ {DIGEST} username="{user}" password="{password}"; }};')
    return write("client.cfg", f"java.security.auth.login.config={jaas}")


def may(server, command, *login):
    options = ["-client-configuration", client_file(*login)] if login else []
    shell = [server.sandbox.program("quorate"), "shell", "-server", server.address, *options, *command.split()]
    return subprocess.run(shell, capture_output=True, check=False).returncode == 0


IS_OPEN = {
    "skipACL": lambda server: may(server, "create /a x sasl:ann:r") and may(server, "get /a"),
    "sessionRequireClientSASLAuth": lambda server: may(server, "get /"),
}


@pytest.mark.parametrize("value", ["true", "True", "yes", "1", ""])
@pytest.mark.parametrize("key", IS_OPEN)
def test_switch_leaves_quorate_no_more_open_than_zookeeper(sandbox, flags, key, value):
    servers = [start(sandbox, system, f"{key}={value}\n", flags) for system in SYSTEMS]
    zookeeper, quorate = ("rejected" if server is None else "open" if IS_OPEN[key](server) else "protected" for server in servers)
    assert quorate == zookeeper or quorate != "open" and value in ("yes", "1")


@pytest.mark.parametrize("system", SYSTEMS)
def test_jaas_file_with_escapes_and_comments_has_the_same_users(sandbox, flags, system):
    server = start(sandbox, system, "SASLAuthenticationProvider.superPassword=other\n", flags)
    assert may(server, "create /sasl x sasl:ann:r") and may(server, "create /ip x ip:10.0.0.1:r")
    logins = [("ann", "aAz"), ("eve", "x"), ("bob", "x"), ("joe", "x"), ("super", "root"), ("super", "other")]
    found = [(user, path) for user, word in logins for path in ("/", "/sasl", "/ip") if may(server, f"get {path}", user, word)]
    assert found == [("ann", "/"), ("ann", "/sasl"), ("super", "/"), ("super", "/sasl")]


def zookeeper_ensemble(sandbox, settings, flags):
    servers = Servers(sandbox, 2, settings=f"tickTime=2000\ninitLimit=30\nsyncLimit=30\n{settings}", name="zookeeper")
    for server in servers.servers:
        start_with_flags(server, "ZooKeeper", flags)
    servers.until_serving()
    return servers


def first_message_of_mirror(sandbox, name, zookeeper, *options):
    new = Server(sandbox, name=name)
    new.configure()
    mirror = sandbox.start(name, sandbox.program("quorate"), "mirror", *options, zookeeper.hosts(), new.config, answers=True)
    until("the mirror has written a line", lambda: "\n" in new.log())
    kill(mirror)
    return new.log().splitlines()[0]


def test_mirror_follows_a_zookeeper_that_requires_a_login_only_with_one(sandbox, flags):
    zookeeper = zookeeper_ensemble(sandbox, f"{SASL_PROVIDER}sessionRequireClientSASLAuth=true\n", flags)
    assert "requires a log-in" in first_message_of_mirror(sandbox, "anonymous", zookeeper)
    assert "Following the leader" in first_message_of_mirror(sandbox, "ann", zookeeper, "--client-configuration", client_file("ann", "aAz"))


def test_mirror_reports_that_zookeepers_quorum_uses_tls(sandbox, flags):
    needs("openssl")
    sh("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=zk -addext subjectAltName=IP:127.0.0.1 -keyout key -out crt")
    sh("cat key crt > pem")
    tls = "sslQuorum=true\n"
    for store, file in [("keyStore", "pem"), ("trustStore", "crt")]:
        tls += f"ssl.quorum.{store}.location={Path(file).resolve()}\nssl.quorum.{store}.type=PEM\n"
    assert "use TLS (sslQuorum)" in first_message_of_mirror(sandbox, "mirror", zookeeper_ensemble(sandbox, tls, flags))

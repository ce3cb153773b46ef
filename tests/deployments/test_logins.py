"""SASL log-ins of ZooKeeper's Java client, with a password and with a real KDC. The binary needs the feature `kerberos`."""

import socket
import struct
import threading
import time
from contextlib import contextmanager

from harness.java import DIGEST, KERBEROS, ZOOKEEPER_JAR, password_identity, sasl_identity
from harness.kazoo_clients import Client
from harness.kerberos import KDC_TOOLS, Kdc
from harness.ports import HOST
from harness.sandbox import needs, until, write
from harness.servers import standalone

REQUIRED = "sessionRequireClientSASLAuth=true\n"


def settings(jaas):
    return f"clientPortAddress={HOST}\nmaxSessionTimeout=60000\nmaxClientCnxns=0\njava.security.auth.login.config={jaas}\n"


class Wire:
    """A session that sends SASL tokens."""

    def __init__(self, port):
        self.socket = socket.create_connection((HOST, port), 60)
        self.ask(struct.pack(">iqiqi16x", 0, 0, 4_000, 0, 16))

    def ask(self, frame):
        self.socket.sendall(struct.pack(">i", len(frame)) + frame)
        return self.socket.recv(struct.unpack(">i", self.socket.recv(4, socket.MSG_WAITALL))[0], socket.MSG_WAITALL)

    def accepts(self, tokens):
        with self.socket:
            return all(self.ask(struct.pack(">iii", 1, 102, len(token)) + token)[12:16] == bytes(4) for token in tokens)


@contextmanager
def recording(port):
    """Forwards one connection to `port`. Yields its own port, and the list that receives the client's tokens."""
    tokens = []

    def copy(source, sink):
        while len(head := source.recv(4, socket.MSG_WAITALL)) == 4:
            frame = source.recv(struct.unpack(">i", head)[0], socket.MSG_WAITALL)
            if frame[4:8] == struct.pack(">i", 102):
                tokens.append(frame[12:])
            sink.sendall(head + frame)

    def forward():
        client, server = listener.accept()[0], socket.create_connection((HOST, port))
        threading.Thread(target=copy, args=(server, client), daemon=True).start()
        copy(client, server)

    with socket.create_server((HOST, 0)) as listener:
        threading.Thread(target=forward, daemon=True).start()
        yield listener.getsockname()[1], tokens


def longest_wait(server, tokens):
    """Returns how many milliseconds a client waits at most, while eight others try these tokens."""
    client, end, attempts = Client(server.sandbox, server.address), time.monotonic() + 3, []

    def try_tokens():
        while time.monotonic() < end:
            attempts.append(Wire(server.client).accepts(tokens))

    threads, longest = [threading.Thread(target=try_tokens) for _ in range(8)], 0.0
    for thread in threads:
        thread.start()
    while time.monotonic() < end:
        began = time.monotonic()
        client.set("/", b"")
        longest = max(longest, time.monotonic() - began)
    for thread in threads:
        thread.join()
    client.stop()
    assert attempts and not any(attempts)
    return f"{longest * 1000:.0f} ms, during {len(attempts)} attempts"


def test_right_password_logs_in_but_a_wrong_or_replayed_one_does_not(sandbox):
    needs("javac", ZOOKEEPER_JAR)
    jaas = write("server.jaas", f'Server {{ {DIGEST} user_ann="pässword"; }};')
    server = standalone(sandbox, settings(jaas) + REQUIRED)
    with recording(server.client) as (port, tokens):
        assert password_identity(port, "ann", "pässword") == "sasl:ann"
    assert not password_identity(server.client, "ann", "guess")
    server.assert_logs_once('the password of "ann" is wrong')
    assert not Wire(server.client).accepts(tokens)
    server.assert_logs_once("may be a replay")
    print("longest write:", longest_wait(standalone(sandbox, settings(jaas), "optional"), tokens))


def test_kerberos_ticket_logs_in_with_each_key_type_but_a_replayed_or_altered_one_does_not(sandbox):
    needs("javac", ZOOKEEPER_JAR, *KDC_TOOLS)
    kdc, folder = Kdc(sandbox, "TEST"), sandbox.folder
    kdc.add_principal("TEST", "zookeeper/localhost", "server.keytab")
    kdc.add_principal("TEST", "ann/pc", "ann.keytab")
    jaas = write("server.jaas", f'Server {{ {KERBEROS} keyTab="{folder}/server.keytab" principal="zookeeper/localhost@TEST"; }};')
    section = f'{KERBEROS} keyTab="{folder}/ann.keytab" principal="ann/pc"'
    flags = f"-Djava.security.krb5.conf={kdc.config('TEST')} -Dzookeeper.server.principal=zookeeper/localhost@TEST"

    server = standalone(sandbox, settings(jaas) + REQUIRED, env=kdc.env("TEST"))
    with recording(server.client) as (port, tokens):
        assert sasl_identity(port, section, flags) == "sasl:ann/pc@TEST"
    assert not Wire(server.client).accepts(tokens)
    server.assert_logs_once("is a replay")
    # Each time, the KDC gets a new key of this type, and the keytab too.
    for count, kind in enumerate(["aes256-cts-hmac-sha384-192", "aes128-cts-hmac-sha256-128"], 1):
        kdc.run("TEST", f"kadmin.local setstr zookeeper/localhost session_enctypes {kind}")
        kdc.run("TEST", f"kadmin.local ktadd -k server.keytab -e {kind}:normal zookeeper/localhost")
        until("the keytab is read", lambda count=count: server.log().count("keytab was read again") >= count)
        assert sasl_identity(server.client, section, flags) == "sasl:ann/pc@TEST", kind

    short = "kerberos.removeHostFromPrincipal=true\nkerberos.removeRealmFromPrincipal=true\n"
    short += "security.auth_to_local=RULE:[2:$1-at-$2](ann.*)s/ann/anna/ DEFAULT\n"
    server = standalone(sandbox, settings(jaas) + short, "short-names", kdc.env("TEST"))
    assert sasl_identity(server.client, section, flags) == "sasl:anna-at-pc"
    print("longest write:", longest_wait(server, [tokens[0][:-1] + bytes([tokens[0][-1] ^ 1])]))

#!/usr/bin/env python3
"""Tests log-ins and TLS with the programs that operators use: OpenSSL, keytool, MIT's KDC, ZooKeeper's Java client and Kafka.

    tests/system/test_logins.py target/debug/quorate [--solr DIR] [CHECK…]

The program needs the feature `kerberos`. Needs kazoo, and Debian's openssl, default-jdk-headless, libzookeeper-java, krb5-kdc and
krb5-admin-server; exits with 77 without them. Kafka runs only with `--solr`, an installation of Solr 10, which has its jars.
"""

import argparse
import logging
import os
import shutil
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import threading
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

from ensemble import HOST, Ensemble, Server, free_ports
from kazoo.client import KazooClient

HERE = Path(__file__).resolve().parent
JARS = [f"/usr/share/java/{name}.jar" for name in ("zookeeper", "zookeeper-jute", "slf4j-api", "slf4j-nop")]
DIGEST = "org.apache.zookeeper.server.auth.DigestLoginModule required"
KERBEROS = "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true"
SASL = "sessionRequireClientSASLAuth=true\nmaxClientCnxns=0\njava.security.auth.login.config={}\n"


def sh(command):
    done = subprocess.run(command, shell=True, capture_output=True, text=True, check=False, timeout=300)
    assert done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return done.stdout


def write(name, text):
    Path(name).write_text(text)
    return Path(name).resolve()


def until(what, holds):
    end = time.monotonic() + 120
    while not holds():
        assert time.monotonic() < end, f"timed out while waiting until {what}"
        time.sleep(0.05)


@contextmanager
def serving(settings):
    server = Server(tempfile.mkdtemp(dir=Path.cwd()), 1)
    server.configure(f"clientPortAddress={HOST}\nmaxSessionTimeout=60000\n{settings}")
    process = server.start(OPTIONS.program)
    try:
        until("the server serves", lambda: server.mode() or process.poll())
        assert process.poll() is None, Path(server.log).read_text()
        yield server
    finally:
        server.kill()


def logs_once(server, text):
    until(f"the log has {text!r}", lambda: text in Path(server.log).read_text())
    assert Path(server.log).read_text().count(text) == 1, Path(server.log).read_text()


def java_identity(port, section, flags=""):
    """Returns the identity that the Java client gets, or nothing."""
    jaas = write("client.jaas", f"Client {{ {section}; }};")
    if not Path("Login.class").exists():
        sh(f"javac -d . -cp {':'.join(JARS)} {HERE}/java/Login.java")
    return sh(f"java -cp .:{':'.join(JARS)} -Djava.security.auth.login.config={jaas} {flags} Login localhost:{port} || true").strip()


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
    tokens: list[bytes] = []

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
    """Returns how many milliseconds a client waits at most, while strangers try these tokens."""
    client, end, attempts = KazooClient(f"{HOST}:{server.client}"), time.monotonic() + 3, []
    client.start(60)

    def attack():
        while time.monotonic() < end:
            attempts.append(Wire(server.client).accepts(tokens))

    strangers, longest = [threading.Thread(target=attack) for _ in range(8)], 0.0
    for stranger in strangers:
        stranger.start()
    while time.monotonic() < end:
        began = time.monotonic()
        client.set("/", b"")
        longest = max(longest, time.monotonic() - began)
    for stranger in strangers:
        stranger.join()
    client.stop()
    assert attempts and not any(attempts)
    return f"{longest * 1000:.0f} ms, during {len(attempts)} attempts"


def check_digest():
    jaas = write("server.jaas", f'Server {{ {DIGEST} user_ann="pässword"; }};')
    with serving(SASL.format(jaas)) as server:
        with recording(server.client) as (port, tokens):
            assert java_identity(port, f'{DIGEST} username="ann" password="pässword"') == "sasl:ann"
        assert not java_identity(server.client, f'{DIGEST} username="ann" password="guess"')
        logs_once(server, 'the password of "ann" is wrong')
        assert not Wire(server.client).accepts(tokens)
        logs_once(server, "may be a replay")
    with serving(f"maxClientCnxns=0\njava.security.auth.login.config={jaas}\n") as server:
        print("longest write:", longest_wait(server, tokens))


def check_kerberos():
    folder, [port] = Path.cwd(), free_ports(1)
    realm = f"kdc = {HOST}:{port}\nkdc_listen = {HOST}:{port}\nkdc_tcp_listen = {HOST}:{port}\n"
    realm += f"database_name = {folder}/principals\nkey_stash_file = {folder}/stash\n"
    config = write("krb5.conf", f"[libdefaults]\ndefault_realm = TEST\ndns_lookup_kdc = false\n[realms]\nTEST = {{\n{realm}}}\n")
    os.environ.update(KRB5_CONFIG=str(config), KRB5_KDC_PROFILE=str(config))
    sh("kdb5_util create -s -P master")
    for name, keytab in [("zookeeper/localhost", "server"), ("ann/pc", "ann")]:
        sh(f"kadmin.local addprinc -randkey {name} && kadmin.local ktadd -k {keytab}.keytab {name}")
    jaas = write("server.jaas", f'Server {{ {KERBEROS} keyTab="{folder}/server.keytab" principal="zookeeper/localhost@TEST"; }};')
    section = f'{KERBEROS} keyTab="{folder}/ann.keytab" principal="ann/pc"'
    flags = f"-Djava.security.krb5.conf={config} -Dzookeeper.server.principal=zookeeper/localhost@TEST"
    with subprocess.Popen(["krb5kdc", "-n"], stderr=subprocess.DEVNULL) as kdc:
        try:
            with serving(SASL.format(jaas)) as server:
                with recording(server.client) as (port, tokens):
                    assert java_identity(port, section, flags) == "sasl:ann/pc@TEST"
                assert not Wire(server.client).accepts(tokens)
                logs_once(server, "is a replay")
                # Each time, the KDC gets a new key of this type, and the keytab too.
                for count, kind in enumerate(["aes256-cts-hmac-sha384-192", "aes128-cts-hmac-sha256-128"], 1):
                    sh(f"kadmin.local setstr zookeeper/localhost session_enctypes {kind}")
                    sh(f"kadmin.local ktadd -k server.keytab -e {kind}:normal zookeeper/localhost")
                    until("the keytab is read", lambda count=count: Path(server.log).read_text().count("keytab was read again") >= count)
                    assert java_identity(server.client, section, flags) == "sasl:ann/pc@TEST", kind
            short = "maxClientCnxns=0\nkerberos.removeHostFromPrincipal=true\nkerberos.removeRealmFromPrincipal=true\n"
            short += "security.auth_to_local=RULE:[2:$1-at-$2](ann.*)s/ann/anna/ DEFAULT\n"
            with serving(f"{short}java.security.auth.login.config={jaas}\n") as server:
                assert java_identity(server.client, section, flags) == "sasl:anna-at-pc"
                print("longest write:", longest_wait(server, [tokens[0][:-1] + bytes([tokens[0][-1] ^ 1])]))
        finally:
            kdc.kill()


def answers(port, certificate=None, request=b"srvr"):
    context = ssl.create_default_context(cafile="ca.crt")
    context.verify_flags = ssl.VERIFY_DEFAULT
    if certificate:
        context.load_cert_chain(certificate, "own.key")
    try:
        with context.wrap_socket(socket.create_connection((HOST, port), 60), server_hostname="localhost") as stream:
            stream.sendall(request)
            return stream.recv(4096)
    except OSError:
        return b""


def check_tls():
    new = "-newkey rsa:2048 -nodes"
    sh(f"openssl req -x509 {new} -subj /CN=ca -keyout ca.key -out ca.crt && openssl req {new} -subj /CN=localhost -keyout own.key -out csr")
    sh(f"openssl req -x509 {new} -subj /CN=other -keyout other.key -out other.crt")
    for name, issuer, days in [("own", "ca", 30), ("expired", "ca", -1), ("untrusted", "other", 30)]:
        sh(f"openssl x509 -req -in csr -CA {issuer}.crt -CAkey {issuer}.key -days {days} -out {name}.crt")
    altered = ssl.PEM_cert_to_DER_cert(Path("own.crt").read_text()).replace(b"localhost", b"superuser")
    write("altered.crt", ssl.DER_cert_to_PEM_cert(altered))
    sh("openssl pkcs12 -export -in own.crt -inkey own.key -certfile ca.crt -passout pass:hunter2 -out own.p12")
    sh("openssl pkcs8 -topk8 -in own.key -passout pass:hunter2 -out encrypted.key && cat encrypted.key own.crt > own.pem")
    write("windows.pem", "\ufeff\r\n" + Path("own.pem").read_text().replace("\n", " \r\n"))
    for kind, name in [("JKS", "jks"), ("PKCS12", "pfx")]:
        passwords = "-srcstorepass hunter2 -deststorepass hunter2"
        sh(f"keytool -importkeystore -srckeystore own.p12 -destkeystore own.{name} -deststoretype {kind} {passwords}")
        sh(f"keytool -importcert -noprompt -file ca.crt -keystore ca.{name} -storetype {kind} -storepass hunter2")

    def settings(own, trusted, password="hunter2"):
        stores = [("keyStore", own), ("trustStore", trusted)]
        return "".join(f"ssl.{kind}.location={Path(file).resolve()}\nssl.{kind}.password={password}\n" for kind, file in stores)

    unified = "client.portUnification=true\n"
    for own, trusted in [("own.jks", "ca.jks"), ("own.pfx", "ca.pfx"), ("own.p12", "ca.crt"), ("windows.pem", "ca.crt")]:
        with serving(unified + settings(own, trusted)) as server:
            assert answers(server.client, "own.crt"), own
        server.configure(unified + settings(own, trusted, "hunter3"))
        report = sh(f"! {OPTIONS.program} check {server.config}")
        assert "password is wrong" in report and "hunter" not in report, report

    # Java ignores the certificates in a PKCS12 file unless keytool has marked them as trusted.
    sh("openssl pkcs12 -export -nokeys -in ca.crt -passout pass:hunter2 -out ca.p12")
    for trusted, is_marked in [("ca.pfx", True), ("ca.p12", False)]:
        with serving(unified + settings("own.p12", trusted)) as server:
            assert answers(server.client, "own.crt"), trusted
            for text in [Path(server.log).read_text(), sh(f"{OPTIONS.program} check {server.config}")]:
                assert ("not marked as trusted" not in text) == is_marked, text

    separate = f"ssl.keyStore.keyLocation={Path('encrypted.key').resolve()}\nadmin.forceHttps=true\nadmin.needClientAuth=true\n"
    with serving(unified + settings("own.crt", "ca.crt") + separate) as server:
        for name, reason in [("expired", "has expired"), ("untrusted", "no trusted authority"), ("altered", "was altered")]:
            assert not answers(server.client, f"{name}.crt"), name
            logs_once(server, reason)
        request = b"GET /commands/ruok HTTP/1.1\r\nHost: localhost\r\n\r\n"
        assert b" 200 " in answers(server.admin, "own.crt", request) and not answers(server.admin, None, request)
        with socket.create_connection((HOST, server.admin), 60) as plain:
            plain.sendall(request)
            assert b" 403 " in plain.recv(4096)
        properties = "".join(f"zookeeper.{line}\n" for line in ["client.secure=true", *settings("own.jks", "ca.jks").split()])
        shell = f"{OPTIONS.program} shell -server localhost:{server.client} -client-configuration {write('client.cfg', properties)}"
        assert "CN=localhost" in sh(f"{shell} whoami")
        assert "NotValidForName" in sh(f"! {shell.replace('localhost', HOST)} whoami 2>&1")


def check_kafka():
    if not OPTIONS.solr:
        print("skipped without --solr")
        return
    folders = ["cross-dc-manager/lib", "modules/cross-dc/lib", "server/solr-webapp/webapp/WEB-INF/lib", "server/lib/ext"]
    jaas = write("jaas", f'Server {{ {DIGEST} user_kafka="pw"; }}; Client {{ {DIGEST} username="kafka" password="pw"; }};')
    java = [shutil.which("java"), "-cp", ":".join(f"{OPTIONS.solr}/{folder}/*" for folder in folders), "-Dzookeeper.fips-mode=false"]
    [port] = free_ports(1)
    ensemble = Ensemble(OPTIONS.program, settings="initLimit=10\nsyncLimit=5\n" + SASL.format(jaas))
    settings = f"zookeeper.connect={ensemble.hosts()}\nzookeeper.set.acl=true\nlisteners=PLAINTEXT://{HOST}:{port}\nlog.dirs=kafka\n"
    broker = [*java, f"-Djava.security.auth.login.config={jaas}", "kafka.Kafka", write("kafka.cfg", settings)]
    with ExitStack() as cleanup:
        cleanup.callback(ensemble.close, failed=False)
        ensemble.start_all()
        ensemble.until_all_serve()
        kafka = subprocess.Popen(broker)
        cleanup.callback(kafka.kill)
        use = " ".join(f"'{word}'" for word in [*java, HERE / "java/Topic.java", f"{HOST}:{port}"])
        assert sh(f"{use} before").splitlines()[-1] == "before"
        ensemble.kill(ensemble.leader())
        assert sh(f"{use} after").splitlines()[-1] == "after" and kafka.poll() is None
        properties = write("client.cfg", f"java.security.auth.login.config={jaas}")
        acl = sh(f"{OPTIONS.program} shell -server {ensemble.hosts()} -client-configuration {properties} getAcl /brokers/topics/after")
        assert "'sasl,'kafka" in acl, acl


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("checks", nargs="*", default=["tls", "digest", "kerberos", "kafka"])
    parser.add_argument("--solr", type=os.path.abspath)
    OPTIONS = parser.parse_intermixed_args()
    os.environ["PATH"] += ":/usr/sbin"
    os.environ["LC_ALL"] = "C.UTF-8"
    if not all(map(shutil.which, ["openssl", "javac", "krb5kdc", "kadmin.local"])) or not all(map(os.path.exists, JARS)):
        sys.exit(77)
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    for check in OPTIONS.checks:
        with tempfile.TemporaryDirectory() as scratch:
            os.chdir(scratch)
            print(f"== {check}", flush=True)
            globals()[f"check_{check}"]()

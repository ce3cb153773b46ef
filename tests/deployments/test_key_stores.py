"""TLS with the key stores and trust stores that OpenSSL and keytool write."""

import socket
import ssl
from pathlib import Path

import pytest
from harness.ports import HOST
from harness.sandbox import needs, sh, write
from harness.servers import standalone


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


@pytest.fixture(autouse=True)
def stores(sandbox):
    needs("openssl", "keytool")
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


def store_settings(own, trusted, password="hunter2"):
    stores = [("keyStore", own), ("trustStore", trusted)]
    return "".join(f"ssl.{kind}.location={Path(file).resolve()}\nssl.{kind}.password={password}\n" for kind, file in stores)


def settings(*stores):
    return f"clientPortAddress={HOST}\nmaxSessionTimeout=60000\nclient.portUnification=true\n{store_settings(*stores)}"


def test_each_format_opens_and_check_reports_a_wrong_password_without_showing_it(sandbox):
    for own, trusted in [("own.jks", "ca.jks"), ("own.pfx", "ca.pfx"), ("own.p12", "ca.crt"), ("windows.pem", "ca.crt")]:
        server = standalone(sandbox, settings(own, trusted), f"server-{own}")
        assert answers(server.client, "own.crt"), own
        server.kill()
        server.configure(settings(own, trusted, "hunter3"))
        report = sh(f"! {sandbox.program('quorate')} check {server.config}")
        assert "password is wrong" in report and "hunter" not in report, report


def test_certificate_that_java_would_not_trust_works_with_a_warning(sandbox):
    """Java ignores the certificates in a PKCS12 file unless keytool has marked them as trusted."""
    sh("openssl pkcs12 -export -nokeys -in ca.crt -passout pass:hunter2 -out ca.p12")
    for trusted, is_marked in [("ca.pfx", True), ("ca.p12", False)]:
        server = standalone(sandbox, settings("own.p12", trusted), f"server-{trusted}")
        assert answers(server.client, "own.crt"), trusted
        for text in [server.log(), sh(f"{sandbox.program('quorate')} check {server.config}")]:
            assert ("not marked as trusted" not in text) == is_marked, text


def test_client_port_admin_port_and_shell_verify_certificates(sandbox):
    separate = f"ssl.keyStore.keyLocation={Path('encrypted.key').resolve()}\nadmin.forceHttps=true\nadmin.needClientAuth=true\n"
    server = standalone(sandbox, settings("own.crt", "ca.crt") + separate)
    for name, reason in [("expired", "has expired"), ("untrusted", "no trusted authority"), ("altered", "was altered")]:
        assert not answers(server.client, f"{name}.crt"), name
        server.assert_logs_once(reason)
    request = b"GET /commands/ruok HTTP/1.1\r\nHost: localhost\r\n\r\n"
    assert b" 200 " in answers(server.admin, "own.crt", request) and not answers(server.admin, None, request)
    with socket.create_connection((HOST, server.admin), 60) as plain:
        plain.sendall(request)
        assert b" 403 " in plain.recv(4096)
    write("client.cfg", "".join(f"zookeeper.{line}\n" for line in ["client.secure=true", *store_settings("own.jks", "ca.jks").split()]))
    shell = f"{sandbox.program('quorate')} shell -client-configuration client.cfg -server"
    assert "CN=localhost" in sh(f"{shell} localhost:{server.client} whoami")
    assert "NotValidForName" in sh(f"! {shell} {server.address} whoami 2>&1")

"""For many forms of certificates, `check` approves exactly those with which three servers form a quorum and a Java client connects."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest
from harness.java import ZOOKEEPER_JAR, identity
from harness.namespaces import needs_namespaces
from harness.ports import HOST, free_ports
from harness.sandbox import needs, sh, until, write
from harness.servers import Servers

NAME = "zk1.zk-hs"
RSA = "rsa:2048"
P256, P384, P521 = (f"ec -pkeyopt ec_paramgen_curve:P-{bits}" for bits in (256, 384, 521))
HOST_NAME = f"subjectAltName=DNS:{NAME}"
AUTHORITY = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign"


@dataclass
class Form:
    works: bool
    root_key: str = P256
    key: str = P256
    signing: str = "-days 9"
    common_name: str = "server"
    # Without extensions, the certificate is of version 1.
    extensions: str = HOST_NAME
    # The further extensions of an intermediate authority, if there is one.
    middle: str | None = None
    has_middle_in_chain: bool = True
    trusted: str = "root"
    store: str = "pem"
    settings: str = ""


FORMS = {
    "P-256": Form(True),
    "RSA": Form(True, root_key=RSA, key=RSA),
    "RSA with PSS": Form(True, root_key=RSA, signing="-days 9 -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest"),
    "Ed25519": Form(True, root_key="ed25519", key="ed25519"),
    "P-256 with SHA-512": Form(True, signing="-days 9 -sha512"),
    "P-384 with SHA-512": Form(True, root_key=P384, key=P384, signing="-days 9 -sha512"),
    "an authority on P-521": Form(True, root_key=P521, signing="-days 9 -sha512"),
    "an authority on P-521, with SHA-256": Form(True, root_key=P521),
    "version 1": Form(True, common_name=NAME, extensions=""),
    "a wildcard in the common name": Form(True, common_name="*.zk-hs", extensions="basicConstraints=CA:FALSE"),
    "a wildcard above one label": Form(True, extensions="subjectAltName=DNS:*.zk-hs"),
    "an intermediate authority": Form(True, middle=""),
    "a name within constraints": Form(True, middle="nameConstraints=critical,permitted;DNS:zk-hs"),
    "itself in the trust store": Form(True, trusted="own"),
    "PKCS12, with an expired key first": Form(True, store="PKCS12"),
    "JKS, with an expired key first": Form(True, store="JKS"),
    "SHA-1": Form(False, root_key=RSA, signing="-days 9 -sha1"),
    "an authority with RSA of 1,024 bits": Form(False, root_key="rsa:1024"),
    "an own key on P-521": Form(False, key=P521),
    "expired": Form(False, signing="-days -1"),
    "another host": Form(False, extensions="subjectAltName=DNS:other.zk-hs"),
    "another authority": Form(False, trusted="other"),
    "a missing intermediate authority": Form(False, middle="", has_middle_in_chain=False),
    "a name outside constraints": Form(False, middle="nameConstraints=critical,permitted;DNS:team"),
    "a common name outside constraints": Form(
        False, common_name=NAME, extensions="basicConstraints=CA:FALSE", middle="nameConstraints=critical,permitted;DNS:team"
    ),
    "only for servers": Form(False, extensions=f"{HOST_NAME}\nextendedKeyUsage=serverAuth"),
    "not for signatures": Form(False, key=RSA, extensions=f"{HOST_NAME}\nkeyUsage=keyEncipherment"),
    "an unknown critical extension": Form(False, extensions=f"{HOST_NAME}\n1.2.3.4=critical,ASN1:NULL"),
    "no cipher suite for its key": Form(False, settings="ssl.ciphersuites=TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256\n"),
}


def issue(name, key, common_name, issuer, extensions, signing):
    options = f"{signing} -extfile {write('extensions', extensions)}" if extensions else signing
    request = f"openssl req -newkey {key} -nodes -subj '/CN={common_name}' -keyout {name}.key"
    sh(f"{request} | openssl x509 -req -CA {issuer}.crt -CAkey {issuer}.key {options} -out {name}.crt")


def create_stores(form):
    """Returns the settings for the stores of both ports."""
    for name in ("root", "other"):
        sh(f"openssl req -x509 -newkey {form.root_key} -nodes -subj /CN={name} -keyout {name}.key -out {name}.crt")
    issuer = "root" if form.middle is None else "middle"
    issue("middle", P256, "middle", "root", f"{AUTHORITY}\n{form.middle or ''}", "-days 9")
    issue("own", form.key, form.common_name, issuer, form.extensions, form.signing)
    sh(f"cat own.key own.crt {'middle.crt' if issuer == 'middle' and form.has_middle_in_chain else ''} > own.pem")
    if form.store != "pem":
        issue("old", form.key, form.common_name, issuer, form.extensions, "-days -1")
        for name in ("old", "own"):
            sh(f"openssl pkcs12 -export -in {name}.crt -inkey {name}.key -name {name} -passout pass:secret -out one.p12")
            target = f"-destkeystore own.{form.store} -deststoretype {form.store} -deststorepass secret"
            sh(f"keytool -importkeystore -srckeystore one.p12 -srcstorepass secret {target}")
    own, trusted = Path(f"own.{form.store}").resolve(), Path(f"{form.trusted}.crt").resolve()
    stores = [f"keyStore.location={own}", "keyStore.password=secret", f"trustStore.location={trusted}"]
    return "".join(f"{prefix}.{line}\n" for prefix in ("ssl", "ssl.quorum") for line in stores) + form.settings


def java_connects(form, port):
    stores = {"keyStore.location": "own.pem", "trustStore.location": f"{form.trusted}.crt"}
    stores |= {"keyStore.type": "PEM", "trustStore.type": "PEM"}
    if form.key == "ed25519":
        # ZooKeeper reads no such key from PEM.
        sh("openssl pkcs12 -export -in own.crt -inkey own.key -passout pass:secret -out own.p12")
        stores |= {"keyStore.location": "own.p12", "keyStore.type": "PKCS12", "keyStore.password": "secret"}
    flags = " ".join(f"-Dzookeeper.ssl.{key}={value}" for key, value in stores.items())
    flags += " -Dzookeeper.client.secure=true -Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty"
    return "x509:CN=" in identity(f"{NAME}:{port}", flags)


@pytest.mark.parametrize("form", FORMS.values(), ids=list(FORMS))
def test_check_approves_a_form_exactly_if_it_works(sandbox, form):
    needs("openssl", "javac", "keytool", ZOOKEEPER_JAR)
    needs_namespaces()
    sandbox.mount("--bind", write("hosts", f"{HOST} localhost {NAME}\n"), at=Path("/etc/hosts"))
    servers, stores, ports = Servers(sandbox), create_stores(form), free_ports(3)
    for server, port in zip(servers.servers, ports, strict=True):
        settings = f"initLimit=60\nsyncLimit=60\nsslQuorum=true\nsecureClientPort={port}\n{stores}"
        server.configure(settings, [line.replace(HOST, NAME) for line in servers.lines()])
    first = servers.servers[0]
    checked = subprocess.run([sandbox.program("quorate"), "check", first.config], capture_output=True, text=True, check=False)
    assert (checked.returncode == 0) == form.works, checked.stdout

    servers.start(0, 1, 2)
    until("the servers serve or fail", lambda: servers.are_serving() or first.process.poll() or "refused a connection" in first.log())
    assert (servers.are_serving() and java_connects(form, ports[0])) == form.works

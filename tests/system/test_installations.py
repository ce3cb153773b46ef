#!/usr/bin/env python3
"""Gives ZooKeeper and the binary the files of common installations, and compares where each listens and whom it admits.

    tests/system/test_installations.py target/debug/quorate

The binary needs the feature `kerberos`. Needs kazoo, and Debian's default-jdk-headless, libzookeeper-java, krb5-kdc and
krb5-admin-server; exits with 77 without them.
"""

import os
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from ensemble import HOST, Server, free_ports
from test_logins import DIGEST, KERBEROS, java_identity, sh, until, write
from test_protections import LIBRARIES, SASL, start_zookeeper

# Stands for the machine's address on the network.
OUTSIDE = "127.0.0.2"
LINE = f"server.1={HOST}:{{quorum}}:{{election}}"
OFFICIAL = f"""tickTime=2000\ninitLimit=5\nsyncLimit=2\nautopurge.snapRetainCount=3\nautopurge.purgeInterval=0\nmaxClientCnxns=60
standaloneEnabled=true\n{LINE};{{client}}\n"""
BITNAMI = f"""tickTime=2000\ninitLimit=10\nsyncLimit=5\nclientPort={{client}}\npreAllocSize=65536\nsnapCount=100000\nmaxCnxns=0
reconfigEnabled=false\nquorumListenOnAllIPs=false\n4lw.commands.whitelist=srvr, mntr\nmaxSessionTimeout=40000
{SASL}requireClientAuthScheme=sasl\n{LINE};{{client}}\n"""
SHORT_NAMES = f"clientPort={{client}}\n{SASL}kerberos.removeHostFromPrincipal=true\nkerberos.removeRealmFromPrincipal=true\n"
JAAS_FLAG = "-Djava.security.auth.login.config="


def compare(name: str, settings: str, flags: str, observe: Callable[[Server], object], expected: object) -> None:
    """Starts each system with these files. Both must serve, and give the `expected` observation."""
    for system in ("ZooKeeper", "quorate"):
        server = Server(tempfile.mkdtemp(dir=Path.cwd()), 1)
        server.configure()
        write(server.config, f"dataDir={server.data}\nadmin.enableServer=false\n{settings.format(**vars(server))}")
        write(f"{server.home}/java.env", f'JVMFLAGS="{flags}"')
        if system == "ZooKeeper":
            start_zookeeper(server, flags)
        else:
            sh(f"{PROGRAM} check {server.config}")
            server.start(PROGRAM)
        try:
            until(f"{system} serves", lambda server=server: server.mode() or server.process.poll())
            assert server.mode(), Path(server.log).read_text()
            found = observe(server)
        finally:
            server.kill()
        assert found == expected, f"{name}: {system} gives {found}"
    print(f"{name}: both give {expected}", flush=True)


def is_open_outside(server: Server) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((OUTSIDE, server.client)) == 0


def by_password(server: Server, user: str, password: str) -> str:
    return str(java_identity(server.client, f'{DIGEST} username="{user}" password="{password}"'))


def check_images() -> None:
    compare("the official image", OFFICIAL, "", is_open_outside, True)
    users = f'Client {{ {DIGEST} username="app" password="pw"; }};\nServer {{ {DIGEST} user_app="pw"; }};'
    flags = f"{JAAS_FLAG}{write('bitnami.jaas', users)}"
    compare("Bitnami's image", BITNAMI, flags, lambda it: (is_open_outside(it), by_password(it, "app", "pw")), (True, "sasl:app"))
    named_host = f"tickTime=2000\ninitLimit=5\nsyncLimit=2\nclientPort={{client}}\n{LINE};{HOST}:{{client}}\n"
    compare("a host in the server's line", named_host, "", is_open_outside, False)


def check_kafka() -> None:
    broker = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="broker" password="other" user_broker="other"'
    shared = f"""KafkaServer {{ {broker}; }};\nClient {{ {DIGEST} username="kafka" password="pw"; }};
        Server {{ {DIGEST} user_super="root" user_kafka="pw"; }};"""
    flags = f"{JAAS_FLAG}{write('kafka.jaas', shared)}"

    def identities(server: Server) -> list[str]:
        return [by_password(server, "kafka", "pw"), by_password(server, "broker", "other")]

    compare("Kafka's JAAS file", f"clientPort={{client}}\n{SASL}", flags, identities, ["sasl:kafka", ""])


def create_realms() -> None:
    """Creates the realms CORP and HADOOP, which trusts CORP, and a `REALM.conf` that makes each the default."""
    folder, [port] = Path.cwd(), free_ports(1)
    realms = "".join(
        f"{realm} = {{\nkdc = {HOST}:{port}\nkdc_listen = {HOST}:{port}\nkdc_tcp_listen = {HOST}:{port}\n"
        f"database_name = {folder}/{realm}.db\nkey_stash_file = {folder}/{realm}.stash\n}}\n"
        for realm in ("CORP", "HADOOP")
    )
    for realm in ("CORP", "HADOOP"):
        defaults = f"[libdefaults]\ndefault_realm = {realm}\ndns_lookup_kdc = false\n"
        config = write(f"{realm}.conf", f"{defaults}[domain_realm]\nlocalhost = HADOOP\n[realms]\n{realms}")
        os.environ.update(KRB5_CONFIG=str(config), KRB5_KDC_PROFILE=str(config))
        sh("kdb5_util create -s -P master && kadmin.local addprinc -pw trust krbtgt/HADOOP@CORP")
        for name in ("ann", "hdfs/node", "zookeeper/localhost"):
            sh(f"kadmin.local addprinc -randkey {name} && kadmin.local ktadd -k {realm}.keytab {name}")


def check_hadoop() -> None:
    create_realms()
    folder = Path.cwd()
    section = f'{KERBEROS} storeKey=true keyTab="{folder}/HADOOP.keytab" principal="zookeeper/localhost@HADOOP"'
    jaas = write("hadoop.jaas", f'Server {{ {section}; {DIGEST} user_hdfs="old"; }};')

    def identities(server: Server) -> list[str]:
        found = []
        for name, realm in [("ann", "CORP"), ("hdfs/node", "CORP"), ("ann", "HADOOP"), ("hdfs/node", "HADOOP")]:
            flags = f"-Djava.security.krb5.conf={folder}/{realm}.conf -Dzookeeper.server.principal=zookeeper/localhost@HADOOP"
            found.append(java_identity(server.client, f'{KERBEROS} keyTab="{folder}/{realm}.keytab" principal="{name}@{realm}"', flags))
        return [*found, by_password(server, "hdfs", "old")]

    rules = "security.auth_to_local=RULE:[1:$1@$0](.*@CORP)s/@.*// DEFAULT\n"
    with subprocess.Popen(["krb5kdc", "-n", "-r", "CORP", "-r", "HADOOP"], stderr=subprocess.DEVNULL) as kdc:
        try:
            flags = f"{JAAS_FLAG}{jaas} -Djava.security.krb5.conf={folder}/HADOOP.conf"
            compare("Hadoop's rules", SHORT_NAMES + rules, flags, identities, ["sasl:ann", "sasl:hdfs/node@CORP", "sasl:ann", "sasl:hdfs", ""])
            flags = flags.replace("HADOOP.conf", "CORP.conf")
            expected = ["sasl:ann", "sasl:hdfs", "sasl:ann@HADOOP", "sasl:hdfs/node@HADOOP", ""]
            compare("a service outside the default realm", SHORT_NAMES, flags, identities, expected)
        finally:
            kdc.kill()


if __name__ == "__main__":
    PROGRAM = os.path.abspath(sys.argv[1])
    os.environ["PATH"] += ":/usr/sbin"
    if not all(map(shutil.which, ["javac", "krb5kdc", "kadmin.local"])) or not all(map(os.path.exists, LIBRARIES)):
        sys.exit(77)
    with tempfile.TemporaryDirectory() as scratch:
        os.chdir(scratch)
        for check in (check_images, check_kafka, check_hadoop):
            check()

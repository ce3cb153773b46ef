"""ZooKeeper and quorate get the files of common installations. They must listen at the same addresses and admit the same clients.

The binary needs the feature `kerberos`.
"""

import socket

import pytest
from harness.java import (
    DIGEST,
    JAAS_FLAG,
    KERBEROS,
    SASL_PROVIDER,
    SYSTEMS,
    ZOOKEEPER_JAR,
    password_identity,
    sasl_identity,
    start_with_flags,
)
from harness.kerberos import KDC_TOOLS, Kdc
from harness.ports import HOST
from harness.sandbox import needs, run, write
from harness.servers import Server

# Stands for the machine's address on the network.
OUTSIDE = "127.0.0.2"
LINE = f"server.1={HOST}:{{quorum}}:{{election}}"
OFFICIAL = f"""tickTime=2000\ninitLimit=5\nsyncLimit=2\nautopurge.snapRetainCount=3\nautopurge.purgeInterval=0\nmaxClientCnxns=60
standaloneEnabled=true\n{LINE};{{client}}\n"""
BITNAMI = f"""tickTime=2000\ninitLimit=10\nsyncLimit=5\nclientPort={{client}}\npreAllocSize=65536\nsnapCount=100000\nmaxCnxns=0
reconfigEnabled=false\nquorumListenOnAllIPs=false\n4lw.commands.whitelist=srvr, mntr\nmaxSessionTimeout=40000
{SASL_PROVIDER}requireClientAuthScheme=sasl\n{LINE};{{client}}\n"""
SHORT_NAMES = f"clientPort={{client}}\n{SASL_PROVIDER}kerberos.removeHostFromPrincipal=true\nkerberos.removeRealmFromPrincipal=true\n"
RULES = "security.auth_to_local=RULE:[1:$1@$0](.*@CORP)s/@.*// DEFAULT\n"


@pytest.fixture(params=SYSTEMS)
def install(sandbox, request):
    """Returns a function that starts one of the systems with these files. Each test thus expects the same of both."""
    needs("javac", ZOOKEEPER_JAR)

    def install(settings, flags="", env=None):
        server = Server(sandbox)
        server.env = env or {}
        server.configure()
        write(server.config, f"dataDir={server.data}\nadmin.enableServer=false\n{settings.format(**vars(server))}")
        if request.param == "quorate":
            write(server.home / "java.env", f'JVMFLAGS="{flags}"')
            run("env", *(f"{name}={value}" for name, value in server.env.items()), sandbox.program("quorate"), "check", server.config)
        start_with_flags(server, request.param, flags)
        server.until_serving()
        return server

    return install


def is_open_outside(server):
    with socket.socket() as probe:
        return probe.connect_ex((OUTSIDE, server.client)) == 0


def test_official_image_listens_at_all_addresses(install):
    assert is_open_outside(install(OFFICIAL))


def test_bitnamis_image_listens_at_all_addresses_and_admits_its_user(install):
    users = f'Client {{ {DIGEST} username="app" password="pw"; }};\nServer {{ {DIGEST} user_app="pw"; }};'
    server = install(BITNAMI, f"{JAAS_FLAG}{write('bitnami.jaas', users)}")
    assert is_open_outside(server)
    assert password_identity(server.client, "app", "pw") == "sasl:app"


def test_host_in_the_servers_line_limits_the_client_port(install):
    assert not is_open_outside(install(f"tickTime=2000\ninitLimit=5\nsyncLimit=2\nclientPort={{client}}\n{LINE};{HOST}:{{client}}\n"))


def test_kafkas_jaas_file_admits_only_the_users_of_its_section_server(install):
    broker = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="broker" password="other" user_broker="other"'
    shared = f"""KafkaServer {{ {broker}; }};\nClient {{ {DIGEST} username="kafka" password="pw"; }};
        Server {{ {DIGEST} user_super="root" user_kafka="pw"; }};"""
    server = install(f"clientPort={{client}}\n{SASL_PROVIDER}", f"{JAAS_FLAG}{write('kafka.jaas', shared)}")
    assert password_identity(server.client, "kafka", "pw") == "sasl:kafka"
    assert not password_identity(server.client, "broker", "other")


@pytest.mark.parametrize(
    ("default_realm", "rules", "expected"),
    [
        ("HADOOP", RULES, ["sasl:ann", "sasl:hdfs/node@CORP", "sasl:ann", "sasl:hdfs"]),
        ("CORP", "", ["sasl:ann", "sasl:hdfs", "sasl:ann@HADOOP", "sasl:hdfs/node@HADOOP"]),
    ],
    ids=["Hadoop's rules", "a service outside the default realm"],
)
def test_principals_of_two_realms_get_short_names(sandbox, install, default_realm, rules, expected):
    """The realm HADOOP has the service, and trusts the realm CORP."""
    needs(*KDC_TOOLS)
    kdc, folder = Kdc(sandbox, "CORP", "HADOOP", more="[domain_realm]\nlocalhost = HADOOP\n"), sandbox.folder
    for realm in ("CORP", "HADOOP"):
        kdc.run(realm, "kadmin.local addprinc -pw trust krbtgt/HADOOP@CORP")
        for name in ("ann", "hdfs/node", "zookeeper/localhost"):
            kdc.add_principal(realm, name, f"{realm}.keytab")
    section = f'{KERBEROS} storeKey=true keyTab="{folder}/HADOOP.keytab" principal="zookeeper/localhost@HADOOP"'
    jaas = write("hadoop.jaas", f'Server {{ {section}; {DIGEST} user_hdfs="old"; }};')
    # The flag takes precedence over the environment.
    server = install(SHORT_NAMES + rules, f"{JAAS_FLAG}{jaas} -Djava.security.krb5.conf={kdc.config(default_realm)}", kdc.env("HADOOP"))

    found = []
    for name, realm in [("ann", "CORP"), ("hdfs/node", "CORP"), ("ann", "HADOOP"), ("hdfs/node", "HADOOP")]:
        flags = f"-Djava.security.krb5.conf={kdc.config(realm)} -Dzookeeper.server.principal=zookeeper/localhost@HADOOP"
        found.append(sasl_identity(server.client, f'{KERBEROS} keyTab="{folder}/{realm}.keytab" principal="{name}@{realm}"', flags))
    assert found == expected
    assert not password_identity(server.client, "hdfs", "old")

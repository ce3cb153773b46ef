"""A Kafka broker that logs in to three servers. No stage runs this, because it takes Kafka's jars from an installation of Solr."""

import pytest
from harness.java import DIGEST, JAAS_FLAG, SOURCES
from harness.sandbox import free_addresses, needs, run, write
from harness.servers import Servers

FOLDERS = ["cross-dc-manager/lib", "modules/cross-dc/lib", "server/solr-webapp/webapp/WEB-INF/lib", "server/lib/ext"]


def test_broker_protects_its_nodes_and_survives_a_failover(sandbox, pytestconfig):
    needs("javac")
    solr = pytestconfig.option.solr
    if not solr:
        pytest.skip("needs --solr")
    jaas = write("jaas", f'Server {{ {DIGEST} user_kafka="pw"; }}; Client {{ {DIGEST} username="kafka" password="pw"; }};')
    login = f"java.security.auth.login.config={jaas}\n"
    servers = Servers(sandbox, settings=f"initLimit=10\nsyncLimit=5\nsessionRequireClientSASLAuth=true\nmaxClientCnxns=0\n{login}")
    servers.start_until_serving()

    java = ["java", "-cp", ":".join(f"{solr}/{folder}/*" for folder in FOLDERS), "-Dzookeeper.fips-mode=false"]
    [address] = free_addresses(1)
    settings = f"zookeeper.connect={servers.hosts()}\nzookeeper.set.acl=true\nlisteners=PLAINTEXT://{address}\nlog.dirs=kafka\n"
    kafka = sandbox.start("kafka", *java, f"{JAAS_FLAG}{jaas}", "kafka.Kafka", write("kafka.cfg", settings))
    assert run(*java, SOURCES / "Topic.java", address, "before").splitlines()[-1] == "before"
    servers.servers[servers.leader()].kill()
    assert run(*java, SOURCES / "Topic.java", address, "after").splitlines()[-1] == "after" and kafka.poll() is None
    shell = [sandbox.program("quorate"), "shell", "-server", servers.hosts(), "-client-configuration", write("client.cfg", login)]
    assert "'sasl,'kafka" in run(*shell, "getAcl", "/brokers/topics/after")

"""Membership changes with the `reconfig` of ZooKeeper's own clients."""

import re

from harness.java import CURATOR_JAR, ZKCLI, curator
from harness.membership import Writer, assert_no_write_is_lost
from harness.sandbox import await_success, needs, run
from harness.servers import Servers
from harness.wire import Session
from kazoo.security import make_digest_acl_credential

SUPERUSER = "super:secret"


def members(address):
    config = Session(address).call("get", "/zookeeper/config").body[0].decode()
    return re.findall(r"^server\.(\d+)=", config, re.MULTILINE)


def test_zkcli_removes_a_server_and_curator_adds_it_again(sandbox):
    needs("javac", ZKCLI, CURATOR_JAR)
    digest = make_digest_acl_credential(*SUPERUSER.split(":"))
    settings = f"tickTime=500\ninitLimit=10\nsyncLimit=5\nreconfigEnabled=true\nDigestAuthenticationProvider.superDigest={digest}\n"
    servers = Servers(sandbox, settings=settings)
    servers.start_until_serving()
    first, second, _ = servers.servers
    writer = Writer(second)

    zkcli = sandbox.start("zkcli", ZKCLI, "-server", second.address)
    zkcli.tell(f"addauth digest {SUPERUSER}\nreconfig -remove 1\nquit")
    await_success(zkcli)
    assert members(second.address) == ["2", "3"]

    run(*curator("CuratorReconfig.java"), second.address, SUPERUSER, first.line())
    assert members(second.address) == ["1", "2", "3"]
    assert_no_write_is_lost([writer], first)

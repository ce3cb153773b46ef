#!/usr/bin/env python3
"""Removes a server with the `reconfig` of zkCli, and adds it again with that of Curator.

    python3 tests/system/test_reconfig_clients.py [--program target/release/quorate]

Needs kazoo, a JDK, and Debian's packages zookeeper and libcurator-recipes-java. Exits with 0 if all checks pass.
"""

import argparse
import os
import re
import subprocess

from kazoo.security import make_digest_acl_credential
from test_members_by_files import Servers, Writes, check_writes
from test_shared_lock import CLASSPATH
from harness.wire import Session

SUPERUSER = "super:secret"


def expect_members(address, expected):
    config = Session(address).call("get", "/zookeeper/config").body[0].decode()
    if re.findall(r"^server\.(\d+)=", config, re.MULTILINE) != list(expected):
        raise SystemExit(f"expected the servers {expected}, but the configuration is:\n{config}")
    print(f"members: {', '.join(expected)}")


def change_members(servers):
    digest = make_digest_acl_credential(*SUPERUSER.split(":"))
    settings = f"admin.enableServer=false\nreconfigEnabled=true\nDigestAuthenticationProvider.superDigest={digest}\n"
    for server in "123":
        servers.start(server, "123", "", settings)
    servers.wait("123", 30)
    address, writer = f"127.0.0.1:{servers.clients['2']}", Writes("2", servers.clients["2"])

    commands = f"addauth digest {SUPERUSER}\nreconfig -remove 1\nquit\n"
    subprocess.run(["/usr/share/zookeeper/bin/zkCli.sh", "-server", address], input=commands, text=True, check=True)
    expect_members(address, "23")

    program = os.path.join(os.path.dirname(os.path.abspath(__file__)), "java/CuratorReconfig.java")
    line = servers.by_id["1"].line()
    subprocess.run(["java", "-cp", ":".join(CLASSPATH), program, address, SUPERUSER, line], check=True)
    expect_members(address, "123")
    check_writes(servers, [writer], "1")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--program", default="target/release/quorate")
    servers = Servers(parser.parse_args().program)
    try:
        change_members(servers)
    finally:
        for process in servers.processes.values():
            process.kill()


if __name__ == "__main__":
    main()

"""A plug-in for pytest that makes kazoo's own tests start quorate instead of ZooKeeper. `test_kazoo_suite.py` loads it.

The suite starts and stops a cluster of three servers by itself. This plug-in only replaces the program. The configuration is the
same, except that the keys are in PEM files instead of Java key stores, and that it ends with the lines in the variable `SETTINGS`.
"""

import os
from pathlib import Path

import OpenSSL
from harness.sandbox import Sandbox
from harness.servers import Server
from kazoo.testing import common

SANDBOX = Sandbox(Path.cwd(), Path(os.environ["PROGRAMS"]))


def pytest_unconfigure():
    SANDBOX.close()


class ManagedQuorate(common.ManagedZooKeeper):
    """A server of the cluster under test."""

    def run(self):
        if self.running:
            return
        info = self.server_info
        server = Server(SANDBOX, info.server_id, home=Path(self.working_path))
        server.client, server.admin = info.client_port, info.admin_port
        server.home.mkdir(parents=True, exist_ok=True)
        keys = self._write_keys()
        lines = [
            "tickTime=2000",
            "initLimit=4",
            "syncLimit=2",
            "readonlymode.enabled=true",
            "reconfigEnabled=true",
            f"secureClientPort={info.secure_client_port}",
            "maxClientCnxns=0",
            "ssl.keyStore.location=" + keys["keystore"],
            "ssl.trustStore.location=" + keys["truststore"],
            *self.configuration_entries,
        ]
        for peer in [info, *self.peers]:
            role = ":observer" if peer.peer_type == "observer" else ""
            lines.append(f"server.{peer.server_id}={self.host}:{peer.leader_port}:{peer.election_port}{role}")
        if info.peer_type == "observer":
            lines.append("peerType=observer")
        # Properties of the JVM become lines of the configuration, without their prefix.
        prefix = "-Dzookeeper."
        lines += [line[len(prefix) :] for line in self.java_system_properties if line.startswith(prefix)]
        server.configure("\n".join([*lines, *os.environ["SETTINGS"].split()]) + "\n")
        self.process = server.start()
        self._running = True

    def _write_keys(self):
        ssl, pem = self.ssl_configuration, OpenSSL.crypto.FILETYPE_PEM
        certificate = OpenSSL.crypto.dump_certificate(pem, ssl["server_cert"])
        key = OpenSSL.crypto.dump_privatekey(pem, ssl["server_key"])
        files = {"keystore": certificate + key, "truststore": ssl["ca_cert_pem"]}
        names = {name: os.path.join(self.working_path, name + ".pem") for name in files}
        for name, text in files.items():
            with open(names[name], "wb") as file:
                file.write(text)
        return names


class Certificate(OpenSSL.crypto.X509):
    """Sets version 3: the suite creates certificates of version 1, which rustls does not accept."""

    def __init__(self):
        super().__init__()
        self.set_version(2)


OpenSSL.crypto.X509 = Certificate
common.ManagedZooKeeper = ManagedQuorate

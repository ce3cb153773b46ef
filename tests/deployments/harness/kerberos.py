"""MIT's KDC, with its files in the current directory."""

import socket
from pathlib import Path

from harness.ports import HOST, free_ports
from harness.sandbox import Sandbox, sh, until, write

KDC_TOOLS = ("krb5kdc", "kdb5_util", "kadmin.local")


class Kdc:
    """A running KDC. The file `config(REALM)` makes that realm the default, and ends with the sections in `more`."""

    def __init__(self, sandbox: Sandbox, *realms: str, more: str = "") -> None:
        self.folder, [port] = sandbox.folder, free_ports(1)
        sections = "".join(
            f"{realm} = {{\nkdc = {HOST}:{port}\nkdc_listen = {HOST}:{port}\nkdc_tcp_listen = {HOST}:{port}\n"
            f"database_name = {self.folder}/{realm}.db\nkey_stash_file = {self.folder}/{realm}.stash\n}}\n"
            for realm in realms
        )
        for realm in realms:
            write(self.config(realm), f"[libdefaults]\ndefault_realm = {realm}\ndns_lookup_kdc = false\n[realms]\n{sections}{more}")
            self.run(realm, "kdb5_util create -s -P master")
        sandbox.start("kdc", "krb5kdc", "-n", *(word for realm in realms for word in ("-r", realm)), env=self.env(realms[0]))
        with socket.socket() as probe:
            until("the KDC is listening", lambda: probe.connect_ex((HOST, port)) == 0)

    def config(self, realm: str) -> Path:
        return self.folder / f"{realm}.conf"

    def env(self, realm: str) -> dict[str, str]:
        return dict.fromkeys(["KRB5_CONFIG", "KRB5_KDC_PROFILE"], str(self.config(realm)))

    def run(self, realm: str, command: str) -> None:
        sh(" ".join([*(f"{name}={value}" for name, value in self.env(realm).items()), command]))

    def add_principal(self, realm: str, name: str, keytab: str) -> None:
        self.run(realm, f"kadmin.local addprinc -randkey {name}")
        self.run(realm, f"kadmin.local ktadd -k {keytab} {name}")

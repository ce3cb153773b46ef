"""A CA whose files are in the current directory."""

import time
from pathlib import Path

from harness.sandbox import needs, run

NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
# Only `openssl ca` sets dates to the second, and it needs these settings.
SETTINGS = """[authority]
database = issued
new_certs_dir = .
unique_subject = no
rand_serial = yes
copy_extensions = copy
policy = policy
[policy]
commonName = supplied
"""


def openssl(arguments: str) -> None:
    run("openssl", *arguments.split())


class Authority:
    """A CA with the certificate `NAME.crt`."""

    def __init__(self, name: str = "authority") -> None:
        needs("openssl")
        self.name = name
        Path("authority.cfg").write_text(SETTINGS)
        Path("issued").touch()
        openssl(f"req -x509 {NEW_KEY} -days 365 -subj /CN={name} -keyout {name}.key -out {name}.crt")

    def issue(self, name: str, hosts: list[str], left: int, age: int = 0) -> int:
        """Writes `NAME.crt` and `NAME.key`, valid from `age` seconds ago for `left` more seconds. Returns the time of expiry."""
        names = ",".join(f"DNS:{host}" for host in hosts)
        openssl(f"req {NEW_KEY} -subj /CN={name} -addext subjectAltName={names} -keyout {name}.key -out request")
        now = int(time.time())
        start, end = (time.strftime("%Y%m%d%H%M%SZ", time.gmtime(moment)) for moment in (now - age, now + left))
        signer = f"-config authority.cfg -name authority -cert {self.name}.crt -keyfile {self.name}.key -md sha256"
        openssl(f"ca -batch -notext {signer} -startdate {start} -enddate {end} -in request -out {name}.crt")
        return now + left

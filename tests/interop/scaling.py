#!/usr/bin/env python3
"""Checks that `import` and `load` need at most twelve times the instructions and memory for ten times the nodes.

    tests/interop/scaling.py target/release/quorate [NODES]

Half of the nodes are children of one node, and the others are spread over many. Needs valgrind and GNU time.
"""

import re
import struct
import subprocess
import sys
import tempfile
import time
import zlib
from pathlib import Path

from ensemble import HOST, Server


def paths(count):
    yield "/wide"
    for n in range(count // 2):
        yield f"/wide/n{n:010}"
        yield f"/g{n // 10}" + (f"/n{n}" if n % 10 else "")


def snapshot(count):
    """Returns a snapshot of ZooKeeper, without sessions and with the open ACL."""

    def text(value):
        return struct.pack(">i", len(value)) + value.encode()

    stat = struct.pack(">qqqqqiiiqq", -1, 1, 1, 0, 0, 0, 0, 0, 0, 1)
    nodes = (text(path) + text("x" * 100) + stat for path in ["", "/zookeeper", "/zookeeper/quota", *paths(count)])
    body = b"ZKSN" + struct.pack(">iqii", 2, -1, 0, 0) + b"".join(nodes) + text("/")
    return body + struct.pack(">q", zlib.adler32(body)) + text("/")


def instructions(command):
    report = subprocess.run(["valgrind", "--tool=cachegrind", "--cache-sim=no", "--cachegrind-out-file=/dev/null", *command],
                            capture_output=True, text=True, check=True).stderr
    return int(re.findall(r"refs:\s+([\d,]+)", report)[0].replace(",", ""))


def kibibytes(command):
    return int(subprocess.run(["/usr/bin/time", "-f", "%M", *command], capture_output=True, text=True, check=True).stderr.split()[-1])


def cost(program, name, count, measure):
    with tempfile.TemporaryDirectory() as home:
        server = Server(home, 1)
        server.configure(f"clientPortAddress={HOST}\n")
        if name == "import":
            Path(server.data, "version-2").mkdir()
            Path(server.data, "version-2/snapshot.1").write_bytes(snapshot(count))
            return measure([program, "import", "--log", server.data, server.config])
        dump = Path(home, "dump")
        dump.write_text("".join(f'{{"path":"{path}","data":"{"x" * 100}"}}\n' for path in paths(count)))
        server.start(program)
        try:
            while not server.mode():
                time.sleep(0.1)
            return measure([program, "load", "--server", f"{HOST}:{server.client}", dump])
        finally:
            server.kill()


if __name__ == "__main__":
    nodes = int(sys.argv[2]) if sys.argv[2:] else 20_000
    for command in ["import", "load"]:
        for unit in [instructions, kibibytes]:
            small, large = (cost(sys.argv[1], command, count, unit) for count in (nodes, 10 * nodes))
            print(f"{command}: {small} and {large} {unit.__name__}, {large / small:.1f} times", flush=True)
            assert large <= 12 * small

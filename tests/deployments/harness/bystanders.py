"""Clients that measure how long small writes wait while others overload the servers."""

import multiprocessing
import os
import struct
import tempfile
import time
from multiprocessing.synchronize import Event
from pathlib import Path
from typing import Any

from harness.sandbox import seconds_until
from harness.servers import Servers
from harness.wire import OPEN, Closed, Session


def bystander(port: int, stop: Event, gaps: Any, has_written: Any) -> None:
    """Sends one small write at a time. Reports the longest wait, the executed and refused writes, and the lost connections."""
    session, longest, writes, refused, lost = None, 0.0, 0, 0, 0
    last = time.monotonic()
    while not stop.is_set():
        try:
            if session is None:
                session = Session(f"127.0.0.1:{port}", timeout=30_000)
                session.call("create", f"/bystander-{port}", b"", OPEN, 0)
            if session.call("set", f"/bystander-{port}", b"x", -1).error == 0:
                now = time.monotonic()
                longest, last, writes = max(longest, now - last), now, writes + 1
                has_written.value = True
            else:
                refused += 1
        except (OSError, Closed, struct.error):
            session, lost = None, lost + 1
            time.sleep(0.02)
        time.sleep(0.005)
    gaps.put((port, max(longest, time.monotonic() - last), writes, refused, lost))


def bare_syncs(directory: Path, stop: Event, longest: Any) -> None:
    """Syncs a small file without any server. Reports the longest time, which shows the stalls of the machine itself."""
    with tempfile.TemporaryFile(dir=directory, buffering=0) as file:
        while not stop.wait(0.02):
            began = time.monotonic()
            os.pwrite(file.fileno(), b"x" * 512, 0)
            os.fdatasync(file.fileno())
            longest.value = max(longest.value, time.monotonic() - began)


class Bystanders:
    """One bystander for each server, and bare syncs for comparison, each in its own process."""

    def __init__(self, servers: Servers) -> None:
        self.ports, self.stop = servers.client_ports, multiprocessing.Event()
        self.gaps: multiprocessing.Queue[tuple[int, float, int, int, int]] = multiprocessing.Queue()
        self.written = [multiprocessing.RawValue("b") for _ in self.ports]
        self.processes = [
            multiprocessing.Process(target=bystander, args=(port, self.stop, self.gaps, has_written))
            for port, has_written in zip(self.ports, self.written)
        ]
        self.bare = multiprocessing.Value("d")
        self.processes.append(multiprocessing.Process(target=bare_syncs, args=(servers.sandbox.folder, self.stop, self.bare)))
        for process in self.processes:
            process.start()

    def until_all_have_written(self) -> None:
        seconds_until(lambda: all(has_written.value for has_written in self.written))

    def report(self, what: str) -> None:
        self.until_all_have_written()
        self.stop.set()
        found = {port: rest for port, *rest in (self.gaps.get(timeout=300) for _ in self.ports)}
        for process in self.processes:
            process.join()
        for n, port in enumerate(self.ports):
            longest, writes, refused, lost = found[port]
            print(
                f"{what}, server {n + 1}: writes waited up to {longest * 1000:.0f} ms; {writes} done, {refused} refused, "
                f"{lost} connections lost",
            )
        print(f"{what}: a bare sync took up to {self.bare.value * 1000:.0f} ms")

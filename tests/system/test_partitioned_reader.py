#!/usr/bin/env python3
"""A lock holder reads all the time, so it sends no pings. Its server is cut off. It must notice before its lock passes on.

    tests/system/test_partitioned_reader.py target/debug/quorate

Needs kazoo.
"""

import contextlib
import logging
import socket
import sys
import threading
import time

from ensemble import HOST, Ensemble
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

IS_CUT = threading.Event()


def background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def copy(source, sink):
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            if not IS_CUT.is_set():
                sink.sendall(data)


def forward(port):
    """Returns a port that leads to `port`, and swallows everything once the network is cut."""
    listener = socket.create_server((HOST, 0))

    def accept():
        while True:
            near = listener.accept()[0]
            try:
                far = socket.create_connection((HOST, port))
            except OSError:
                near.close()
                continue
            background(copy, near, far)
            background(copy, far, near)

    background(accept)
    return listener.getsockname()[1]


def read_always(client):
    with contextlib.suppress(KazooException):
        while True:
            client.get("/")
            time.sleep(0.01)


def run(ensemble):
    # The server that is cut off would serve for minutes.
    settings, alone = "tickTime=2000\ninitLimit=100\nsyncLimit=100\n", ensemble.servers[0]
    for server in ensemble.servers:
        is_across = [(server is alone) != (other is alone) for other in ensemble.servers]
        ports = [forward(other.quorum) if across else other.quorum for other, across in zip(ensemble.servers, is_across, strict=True)]
        server.configure(settings, [f"server.{number}={HOST}:{port}:1" for number, port in enumerate(ports, 1)])
    ensemble.start_all()
    ensemble.until_all_serve()
    assert alone.mode() == "follower"
    holder, waiter = (KazooClient(f"{HOST}:{port}", timeout=12) for port in ensemble.clients[:2])
    holder.start(60)
    waiter.start(60)
    assert holder.Lock("/lock").acquire()
    noticed: list[float] = []
    holder.add_listener(lambda _: noticed.append(time.monotonic()))
    background(read_always, holder)
    time.sleep(13)
    assert not noticed, "a reader must stay connected while its server has a leader"
    IS_CUT.set()
    cut = time.monotonic()
    assert waiter.Lock("/lock").acquire(timeout=120)
    passed = time.monotonic()
    assert noticed, "the lock has passed on, and its holder is still connected"
    print(f"the holder was disconnected after {noticed[0] - cut:.1f} s, and its lock passed on after {passed - cut:.1f} s")


if __name__ == "__main__":
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    servers = Ensemble(sys.argv[1])
    try:
        run(servers)
    finally:
        servers.close(failed=sys.exc_info()[0] is not None)

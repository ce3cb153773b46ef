"""A lock holder reads all the time, so it sends no pings. If its server is partitioned, it must notice before its lock passes on."""

import contextlib
import socket
import threading
import time

from harness.kazoo_clients import Client
from harness.ports import HOST
from harness.servers import Servers
from kazoo.exceptions import KazooException


def background(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


def copy(source, sink, is_cut):
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            if not is_cut.is_set():
                sink.sendall(data)


def forward(port, is_cut):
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
            background(copy, near, far, is_cut)
            background(copy, far, near, is_cut)

    background(accept)
    return listener.getsockname()[1]


def read_always(client):
    with contextlib.suppress(KazooException):
        while True:
            client.get("/")
            time.sleep(0.01)


def test_holder_is_disconnected_before_its_lock_passes_on(sandbox):
    ensemble, is_cut = Servers(sandbox), threading.Event()
    # The partitioned server would serve for minutes.
    settings, alone = "tickTime=2000\ninitLimit=100\nsyncLimit=100\n", ensemble.servers[0]
    for server in ensemble.servers:
        is_across = [(server is alone) != (other is alone) for other in ensemble.servers]
        ports = [forward(other.quorum, is_cut) if across else other.quorum for other, across in zip(ensemble.servers, is_across)]
        server.configure(settings, [f"server.{number}={HOST}:{port}:1" for number, port in enumerate(ports, 1)])
    ensemble.start_until_serving()
    assert alone.mode() == "follower"
    holder, waiter = (Client(sandbox, ensemble.address(n), timeout=12) for n in range(2))
    # Closing the holder's session would wait for the partitioned server.
    sandbox.defer(alone.kill)
    assert holder.Lock("/lock").acquire()
    noticed = []
    holder.add_listener(lambda _: noticed.append(time.monotonic()))
    background(read_always, holder)
    time.sleep(13)
    assert not noticed, "a reader must stay connected while its server has a leader"
    is_cut.set()
    cut = time.monotonic()
    assert waiter.Lock("/lock").acquire(timeout=120)
    passed = time.monotonic()
    assert noticed, "the lock has passed on, and its holder is still connected"
    print(f"the holder was disconnected after {noticed[0] - cut:.1f} s, and its lock passed on after {passed - cut:.1f} s")

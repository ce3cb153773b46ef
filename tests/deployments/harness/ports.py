"""Free ports on this machine."""

import itertools
import random
import socket

HOST = "127.0.0.1"
# The system uses higher ports for outgoing connections, so it could take such a port before its server has started.
PORTS = itertools.cycle(random.sample(range(10_000, 32_768), 20_000))


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        try:
            probe.bind(("", port))
        except OSError:
            return False
    return True


def free_ports(count: int) -> list[int]:
    """Returns ports that nothing uses, and that no other call of the same test returns."""
    return [next(filter(is_free, PORTS)) for _ in range(count)]

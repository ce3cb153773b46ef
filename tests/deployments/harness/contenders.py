"""Processes that use one recipe at one path, and take the commands of the tool `contender`."""

import select
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from harness.sandbox import PATIENCE, Process
from harness.servers import Servers


@contextmanager
def contender(servers: Servers, side: str, command: Sequence[str | Path], path: str, recipe: str) -> Iterator[Process]:
    """Starts a contender. Afterwards, closes its input, and waits until it has exited."""
    process = servers.sandbox.start(f"{side}-{recipe}", *command, servers.hosts(), path, recipe, answers=True)
    yield process
    assert process.stdin
    process.stdin.close()
    process.wait(PATIENCE)


def is_silent(process: Process, seconds: float) -> bool:
    assert process.stdout
    return not select.select([process.stdout], [], [], seconds)[0]

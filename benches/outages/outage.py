"""One round: the longest pause of writes after a fault."""

import asyncio
import math
import os
from collections.abc import AsyncIterator, Collection
from contextlib import asynccontextmanager, suppress
from itertools import pairwise
from time import monotonic

from clients import FAILURES, Client
from faults import Fault
from network import SERVERS
from servers import PATIENCE, Ensemble, Failed, running
from systems import System

VALUE = os.urandom(3000)
# All times are in seconds.
INTERVAL = 0.05
RETRY_AFTER = 0.1
LIMIT = 20


class Writer:
    """The load on one server. It is the same for all systems."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.acknowledged: list[float] = []
        self.in_flight: set[asyncio.Task[None]] = set()
        self.failures = 0

    async def run(self, delay: float) -> None:
        try:
            await asyncio.sleep(delay)
            async with asyncio.TaskGroup() as writes:
                while True:
                    due = monotonic() + INTERVAL
                    write = writes.create_task(self._write())
                    self.in_flight.add(write)
                    write.add_done_callback(self.in_flight.discard)
                    # A retry does not cancel the earlier write. Otherwise, slow writes would look like none at all.
                    await asyncio.wait([write], timeout=RETRY_AFTER)
                    await asyncio.sleep(due - monotonic())
        finally:
            self.client.close()

    async def _write(self) -> None:
        try:
            async with asyncio.timeout(LIMIT):
                await self.client.write(VALUE)
            self.acknowledged.append(monotonic())
        except FAILURES:
            self.failures += 1

    def errors(self) -> int:
        """Counts failed writes and disconnections. A disconnection between two writes may fail neither of them."""
        return self.failures + self.client.disconnections

    def longest_pause(self, since: float) -> float:
        """Returns the longest time between two acknowledgements that ends after `since`. Includes a pause that still lasts."""
        return max(end - start for start, end in pairwise([-math.inf, *self.acknowledged, monotonic()]) if end >= since)

    def is_steady(self) -> bool:
        return self.longest_pause(monotonic() - 2) < 0.5


async def observe(writers: list[Writer], seconds: float) -> float:
    """Returns the longest pause from now on, or infinity if a pause reaches the limit."""
    start = monotonic()
    while True:
        await asyncio.sleep(0.1)
        longest = max(writer.longest_pause(start) for writer in writers)
        if longest >= LIMIT:
            return math.inf
        has_recovered = monotonic() > start + seconds and all(writer.is_steady() for writer in writers)
        if has_recovered or all(writer.acknowledged[-1] > start + LIMIT for writer in writers):
            return longest


@asynccontextmanager
async def steady_load(ensemble: Ensemble, writers: Collection[Writer]) -> AsyncIterator[int]:
    """Runs the writers. Yields the leader as soon as their writes are steady."""
    # The writers take turns, so that a fault finds writes in different stages.
    tasks = [asyncio.create_task(writer.run(INTERVAL * index / len(writers))) for index, writer in enumerate(writers)]
    try:
        deadline = monotonic() + PATIENCE
        while not (all(writer.is_steady() for writer in writers) and (leader := await ensemble.leader())):
            if monotonic() > deadline:
                raise Failed(f"writes to {ensemble.system.name} pause even without a fault; use an idle machine")
            await asyncio.sleep(0.1)
        yield leader
    finally:
        for task in tasks:
            task.cancel()
            # A writer that has crashed raises its error here, and does not pass for an outage.
            with suppress(asyncio.CancelledError):
                await task


async def measure(system: System, fault: Fault) -> float:
    """Returns the longest pause at a healthy server of a new ensemble. Infinity means "no end"."""
    writers = {server: Writer(system.client(server)) for server in SERVERS}
    async with running(system) as ensemble, steady_load(ensemble, writers.values()) as leader:
        followers = [server for server in SERVERS if server != leader]
        await asyncio.to_thread(fault.inject, ensemble, leader, followers[0])
        measured = followers[:1] if fault.measures_one_follower else followers
        return await observe([writers[server] for server in measured], fault.seconds)

"""Checks that a full load of large writes causes no election in quorate."""

import asyncio
import os
import re
from collections import Counter
from time import monotonic

from clients import FAILURES, Client, exchange
from network import SERVERS, address
from servers import PATIENCE, Failed, running
from systems import Quorate

VALUE = os.urandom(1_000_000)
CLIENTS_PER_SERVER = 4


async def read_number(server: int, word: bytes, label: str) -> int:
    """Returns a number from the answer to a four-letter word. Waits for it, because the server may be in an election."""
    async with asyncio.timeout(PATIENCE):
        while not (found := re.search(rf"{label}\s+(\w+)", await exchange(address(server), word))):
            await asyncio.sleep(0.1)
    return int(found[1], 0)


async def elections() -> int:
    """Returns how often any server has started an election."""
    return sum([await read_number(server, b"mntr", "zk_looking_count") for server in SERVERS])


async def epoch() -> int:
    return max([await read_number(server, b"srvr", "Zxid:") for server in SERVERS]) >> 32


async def write_until(end: float, client: Client, writes: Counter[str]) -> None:
    while monotonic() < end:
        try:
            async with asyncio.timeout(PATIENCE):
                await client.write(VALUE)
            writes["done"] += 1
        except FAILURES:
            writes["failed"] += 1
            await asyncio.sleep(0.05)


async def check(system: Quorate, minutes: float) -> None:
    """Runs the load and prints its counts. Raises `Failed` after an election, or if no write succeeds."""
    async with running(system, offload=True) as ensemble:
        clients = [system.client(server) for server in SERVERS for _ in range(CLIENTS_PER_SERVER)]
        for client in clients:
            await client.create()
        elections_before, epoch_before, start = await elections(), await epoch(), monotonic()
        writes: Counter[str] = Counter()
        await asyncio.gather(*(write_until(start + 60 * minutes, client, writes) for client in clients))
        seconds = monotonic() - start
        print(f"writes of 1 MB: {writes['done']:,} in {seconds:.0f} s ({writes['done'] / seconds:.1f}/s), {writes['failed']:,} failed")
        print(f"disconnections of clients: {sum(client.disconnections for client in clients)}")
        for client in clients:
            client.close()
        ensemble.check_processes()
        started, new_epochs = await elections() - elections_before, await epoch() - epoch_before
        print(f"elections, summed over the servers: {started}\nleader changes (new epochs): {new_epochs}")
        if started or new_epochs:
            raise Failed("there was an election without a fault; see the logs")
        if not writes["done"]:
            raise Failed("no write has succeeded; see the logs")

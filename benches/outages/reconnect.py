"""Many clients that resume their sessions at once."""

import asyncio
import resource
from statistics import median
from time import monotonic
from typing import NamedTuple

import report
from clients import FAILURES, ZooKeeperClient
from network import SERVERS, address
from servers import PATIENCE, Failed, running
from systems import System, ZooKeeperLike

HEADING = "time until all have their session; refused attempts"
SETTING = "keepClientsDuringElection=false"
CLIENTS = 2000
# Seconds between a refused attempt and the next.
RETRY_AFTER = 0.05


class Sample(NamedTuple):
    seconds: float
    refused: int


def cell(rounds: list[Sample]) -> str:
    refused = [sample.refused for sample in rounds]
    return f"{report.cell([sample.seconds for sample in rounds], decimals=2)}; {median(refused):,.0f} (at most {max(refused):,})"


async def connect(client: ZooKeeperClient) -> int:
    """Tries until the client has a session. Returns the number of refused attempts."""
    refused = 0
    while True:
        try:
            await client.connect()
            return refused
        except FAILURES:
            refused += 1
            await asyncio.sleep(RETRY_AFTER)


async def connect_all(clients: list[ZooKeeperClient]) -> Sample:
    start = monotonic()
    try:
        async with asyncio.timeout(PATIENCE):
            refused = sum(await asyncio.gather(*map(connect, clients)))
    except TimeoutError:
        raise Failed(f"some clients have no session after {PATIENCE} s; see the logs") from None
    return Sample(monotonic() - start, refused)


async def measure(system: System) -> dict[str, Sample]:
    # etcd's clients have no session to resume.
    if not isinstance(system, ZooKeeperLike):
        return {}
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most_files < CLIENTS + 100:
        raise Failed(f"a process may open only {most_files} files, too few for {CLIENTS:,} clients; raise `ulimit -Hn`")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    clients = [system.client(SERVERS[index % len(SERVERS)]) for index in range(CLIENTS)]
    async with running(system):
        try:
            await connect_all(clients)
            sessions = [client.session for client in clients]
            for index, client in enumerate(clients):
                client.close()
                client.host = address(SERVERS[(index + 1) % len(SERVERS)])
            await asyncio.gather(*(client.receiver for client in clients))
            sample = await connect_all(clients)
            if sessions != [client.session for client in clients]:
                raise Failed(f"{system.name} has not resumed all sessions; see the logs")
            return {f"{CLIENTS:,} clients reconnect at once": sample}
        finally:
            for client in clients:
                client.close()

"""An election as the clients of the surviving servers see it."""

import asyncio
import math
from signal import SIGKILL, SIGTERM, Signals
from typing import NamedTuple

import report
from network import SERVERS
from outage import Writer, observe, steady_load
from servers import Failed, running
from systems import System

HEADING = "disconnected clients; longest pause"
SETTING = "keepClientsDuringElection=false"
CLIENTS_PER_SERVER = 5
EVENTS = {"the leader is stopped": SIGTERM, "the leader is killed": SIGKILL}
# The shortest observation, in seconds. A leader that is stopped may serve for a moment longer.
OBSERVATION = 2


class Sample(NamedTuple):
    clients: int
    disconnected: int
    pause: float


def cell(rounds: list[Sample]) -> str:
    disconnected, clients = sum(sample.disconnected for sample in rounds), sum(sample.clients for sample in rounds)
    return f"{disconnected} of {clients}; {report.cell([sample.pause for sample in rounds], decimals=2)}"


async def end_leader(system: System, signal: Signals) -> Sample:
    writers = [(server, Writer(system.client(server))) for _ in range(CLIENTS_PER_SERVER) for server in SERVERS]
    async with running(system) as ensemble, steady_load(ensemble, [writer for _, writer in writers]) as leader:
        survivors = [writer for server, writer in writers if server != leader]
        errors_before = [writer.errors() for writer in survivors]
        ensemble.processes.pop(leader).send_signal(signal)
        pause = await observe(survivors, OBSERVATION)
        if math.isfinite(pause):
            # etcd reports a write that was lost with the leader only after several seconds.
            await asyncio.gather(*(write for writer in survivors for write in writer.in_flight))
            if await ensemble.leader() is None:
                raise Failed(f"no other server of {system.name} has become the leader; see the logs")
        disconnected = sum(writer.errors() > before for writer, before in zip(survivors, errors_before, strict=True))
        return Sample(len(survivors), disconnected, pause)


async def measure(system: System) -> dict[str, Sample]:
    return {title: await end_leader(system, signal) for title, signal in EVENTS.items()}

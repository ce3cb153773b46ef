"""Starts and ends the three processes of an ensemble."""

import asyncio
import shutil
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, closing, suppress
from pathlib import Path

import network
from clients import FAILURES, PORT
from harness.sandbox import Process, Sandbox
from harness.servers import Server
from systems import System

# Seconds for what a healthy ensemble does at once. Long enough for a busy machine.
PATIENCE = 60


class Failed(Exception):
    """The reason why a run has no valid result."""


class Ensemble:
    def __init__(self, system: System) -> None:
        self.system = system
        self.processes: dict[int, Process] = {}

    def check_processes(self) -> None:
        for server, process in self.processes.items():
            if process.poll() is not None:
                raise Failed(f"server {server} of {self.system.name} has exited with {process.returncode}; see its log")

    async def leader(self) -> int | None:
        async with asyncio.timeout(PATIENCE):
            leaders = [server for server in self.processes if await self.system.leads(server)]
        return leaders[0] if len(leaders) == 1 else None

    async def create_key(self, server: int) -> None:
        """Waits until the server accepts writes, and creates the key for its clients."""
        with closing(self.system.client(server)) as client:
            async with asyncio.timeout(PATIENCE):
                while True:
                    self.check_processes()
                    with suppress(*FAILURES):
                        async with asyncio.timeout(1):
                            return await client.create()
                    await asyncio.sleep(0.1)


def new_server(sandbox: Sandbox, number: int, prefix: list[str]) -> Server:
    server = Server(sandbox, number, host=network.address(number))
    server.client, server.quorum, server.election = PORT, 2888, 3888
    server.prefix, server.own_cpu_share = prefix, True
    server.home.mkdir()
    return server


@asynccontextmanager
async def running(system: System, offload: bool = False, wrappers: dict[int, list[str]] | None = None) -> AsyncIterator[Ensemble]:
    """Yields a new ensemble in which all servers accept writes. Its logs stay only after a failure.

    `wrappers` has a prefix for the commands of some servers.
    """
    folder, ensemble = Path(tempfile.mkdtemp(prefix="quorate-outages-")), Ensemble(system)
    network.drop([])
    try:
        with ExitStack() as cleanup:
            prefixes = {server: cleanup.enter_context(network.namespace(server, offload)) for server in network.SERVERS}
            sandbox = Sandbox(folder, programs=Path())
            servers = [new_server(sandbox, number, prefix + (wrappers or {}).get(number, [])) for number, prefix in prefixes.items()]
            for each in servers:
                cleanup.callback(shutil.rmtree, each.home)
            cleanup.callback(sandbox.close)
            ensemble.processes = {each.id: system.start(each, servers) for each in servers}
            for server in network.SERVERS:
                await ensemble.create_key(server)
            yield ensemble
            ensemble.check_processes()
    except BaseException:
        print(f"The logs of the servers are in {folder}", file=sys.stderr)
        raise
    shutil.rmtree(folder)

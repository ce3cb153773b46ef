"""The time of a single write while the syncs of one server are slow."""

import asyncio
import re
import shutil
import tempfile
from contextlib import closing
from statistics import median
from time import monotonic
from typing import IO, NamedTuple

import network
from faults import FAULTS
from servers import PATIENCE, Ensemble, Failed, running
from systems import System

HEADING = "median time: healthy → with one slow disk"
SETTING = "answerBeforeLocalSync=true"
# The highest id wins a tie in ZooKeeper's election, so this server can become the leader.
SLOW_SERVER = max(network.SERVERS)
VALUE = bytes(100)
# All times are in seconds.
DELAY = 0.1
DURATION = 2
THINK_TIME = 0.01


class Sample(NamedTuple):
    healthy: float
    slow: float


def cell(rounds: list[Sample]) -> str:
    healthy, slow = median(sample.healthy for sample in rounds), median(sample.slow for sample in rounds)
    return f"{1000 * healthy:.2f} → {1000 * slow:.2f} ms ({slow / healthy:.2f} ×)"


def strace(delay: float, output: str) -> list[str]:
    """Returns the prefix that delays each sync of a command, and logs its duration. The command remains the caller's child."""
    # strace stops a thread at every system call until the thread has made a traced one. New threads of glibc and Go make these at once.
    trace = "--trace=fsync,fdatasync,set_robust_list,sigaltstack"
    inject = f"--inject=fsync,fdatasync:delay_enter={round(1000 * delay)}ms"
    return ["strace", "--daemonize", "--follow-forks", "--seccomp-bpf", "--syscall-times", f"--output={output}", trace, inject]


def median_sync(trace: IO[str], delay: float) -> float:
    """Returns the median duration of the syncs in the unread part of strace's log. Fails unless they were delayed."""
    syncs = [float(seconds) for seconds in re.findall(r"\(DELAYED\) <([\d.]+)>", trace.read())]
    if not syncs or median(syncs) < delay:
        raise Failed(f"strace has not delayed the syncs of server {SLOW_SERVER}; check that the server calls fsync or fdatasync")
    return median(syncs)


async def elect(ensemble: Ensemble, candidates: list[int]) -> int:
    """Cuts off one leader after another, until one of the candidates leads. Returns that leader."""
    async with asyncio.timeout(3 * PATIENCE):
        while True:
            for server in network.SERVERS:
                await ensemble.create_key(server)
            if (leader := await ensemble.leader()) is None:
                continue
            if leader in candidates:
                return leader
            network.drop(match.format(leader=network.address(leader)) for match in FAULTS["vanish"].drops)
            while await ensemble.leader() in (leader, None):
                await asyncio.sleep(0.1)
            network.drop([])


async def median_write(system: System, server: int) -> float:
    times = []
    with closing(system.client(server)) as client:
        async with asyncio.timeout(PATIENCE):
            await client.create()
            end = monotonic() + DURATION
            while (start := monotonic()) < end:
                await client.write(VALUE)
                times.append(monotonic() - start)
                await asyncio.sleep(THINK_TIME)
    return median(times)


async def medians(system: System, delay: float, candidates: list[int]) -> dict[str, float]:
    """Returns the median times in a new ensemble that one of the candidates leads, by the title of their row."""
    with tempfile.NamedTemporaryFile("r") as trace:
        async with running(system, wrappers={SLOW_SERVER: strace(delay, trace.name)}) as ensemble:
            leader = await elect(ensemble, candidates)
            first, second = (server for server in network.SERVERS if server != leader)
            if leader == SLOW_SERVER:
                slow, roles = "slow leader", {"the leader": leader, "one follower": first, "the other follower": second}
            else:
                slow, roles = "slow follower", {"that follower": second, "the other follower": first, "the leader": leader}
            # Skips the syncs of the start and of the elections.
            trace.read()
            writes = {f"{slow}: a write at {role}": await median_write(system, server) for role, server in roles.items()}
            if await ensemble.leader() != leader:
                raise Failed(f"the leader of {system.name} has changed during the measurement; see the logs")
            return {f"{slow}: its sync": median_sync(trace, delay), **writes}


async def measure(system: System) -> dict[str, Sample]:
    if not shutil.which("strace"):
        raise Failed("this scenario needs strace; install it")
    samples: dict[str, Sample] = {}
    for candidates in [server for server in network.SERVERS if server != SLOW_SERVER], [SLOW_SERVER]:
        healthy, slow = await medians(system, 0, candidates), await medians(system, DELAY, candidates)
        samples |= {title: Sample(healthy[title], slow[title]) for title in healthy}
    return samples

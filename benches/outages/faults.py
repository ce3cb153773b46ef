"""The faults. Each lasts until the end of its round."""

import signal
from dataclasses import dataclass

import network
from servers import Ensemble

FROM_LEADER, TO_LEADER = "ip saddr {leader}", "ip daddr {leader}"


@dataclass(frozen=True)
class Fault:
    title: str
    # The packets to drop, as nftables expressions.
    drops: tuple[str, ...] = ()
    pauses_leader: bool = False
    measures_one_follower: bool = False
    # The shortest observation.
    seconds: float = 8

    def inject(self, ensemble: Ensemble, leader: int, follower: int) -> None:
        network.drop(match.format(leader=network.address(leader), follower=network.address(follower)) for match in self.drops)
        if self.pauses_leader:
            ensemble.processes[leader].send_signal(signal.SIGSTOP)


def both_directions(condition: str) -> tuple[str, str]:
    return f"{FROM_LEADER} {condition}", f"{TO_LEADER} {condition}"


FAULTS = {
    "vanish": Fault("the leader vanishes", (FROM_LEADER, TO_LEADER)),
    "mtu": Fault("the leader loses large packets", both_directions("meta length > 1400")),
    "one-way": Fault("the leader cannot receive", (TO_LEADER,)),
    "link": Fault(
        "a follower loses its link to the leader",
        (FROM_LEADER + " ip daddr {follower}", TO_LEADER + " ip saddr {follower}"),
        measures_one_follower=True,
    ),
    "pause": Fault("the leader is paused", pauses_leader=True),
    "loss": Fault("the leader loses 20 % of its packets", both_directions("numgen random mod 100 < 20"), seconds=15),
}

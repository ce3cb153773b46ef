"""kazoo's client, which the sandbox closes."""

from typing import Any

from kazoo.client import KazooClient, KazooState

from harness.sandbox import PATIENCE, Sandbox

SESSION_TIMEOUT = 10.0
# With these settings, the servers replace a leader well within that timeout.
QUICK_FAILOVER = "tickTime=500\ninitLimit=10\nsyncLimit=4\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\nmaxSessionTimeout=40000\n"


class Client(KazooClient):
    """A connected client that tries the hosts in their order, and records the states of its session."""

    def __init__(self, sandbox: Sandbox, hosts: str, timeout: float = SESSION_TIMEOUT, **options: Any) -> None:
        super().__init__(hosts, timeout=timeout, randomize_hosts=False, **options)
        self.states: list[str] = []
        self.add_listener(lambda state: self.states.append(state))
        sandbox.defer(self.end)
        self.start(PATIENCE)

    def has_lost_session(self) -> bool:
        return KazooState.LOST in self.states

    def end(self) -> None:
        self.stop()
        self.close()

"""An HTTP client that keeps its connections, and never sends a request twice."""

import select
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from http.client import HTTPConnection, HTTPException


class ConnectionPool:
    """As behind a Service of Kubernetes, only a new connection asks `choose` for an address."""

    def __init__(self, choose: Callable[[], str], timeout: float = 10) -> None:
        self.choose, self.timeout = choose, timeout
        self.idle: deque[HTTPConnection] = deque()
        self.opened = 0

    def put(self, path: str, body: bytes | Iterable[bytes]) -> tuple[int | str, str]:
        """Returns the status or the reason why there is none, and the target of a redirect."""
        connection = self.take()
        try:
            connection.request("PUT", path, body)
            response = connection.getresponse()
            response.read()
        except (OSError, HTTPException) as error:
            connection.close()
            return repr(error), ""
        if connection.sock:
            self.idle.append(connection)
        return response.status, response.getheader("location", "")

    def take(self) -> HTTPConnection:
        with suppress(IndexError):
            # An idle connection is readable only if the server has closed it.
            while select.select([(connection := self.idle.popleft()).sock], [], [], 0)[0]:
                connection.close()
            return connection
        self.opened += 1
        return HTTPConnection(self.choose(), timeout=self.timeout)

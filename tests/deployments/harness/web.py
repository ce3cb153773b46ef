"""HTTP requests, steady load and HAProxy."""

import secrets
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from harness.sandbox import Process, Sandbox, needs

# The status of a response, or the reason why there is none.
Status = int | str

HAPROXY_DEFAULTS = """global
  maxconn 1000
defaults
  timeout connect 5s
  timeout client 30s
  timeout server 30s
"""


def request(url: str, data: bytes | None = None, timeout: float = 5) -> tuple[Status, str]:
    """Sends a GET, or a PUT with `data`, on a new connection. Returns the status and the body."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(urllib.request.Request(url, data, method="GET" if data is None else "PUT"), timeout=timeout) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, ""
    except OSError as error:
        return repr(error), ""


def fetch(url: str, data: bytes | None = None, timeout: float = 5) -> str | None:
    """Like `request`, but returns only the body of a successful response."""
    status, body = request(url, data, timeout)
    return body if status in range(200, 300) else None


def are_ready(*addresses: str) -> bool:
    return all(request(f"http://{address}/quorate/health/ready")[0] == 200 for address in addresses)


def start_haproxy(sandbox: Sandbox, sections: str, own_cpu_share: bool = False) -> Process:
    needs("haproxy")
    Path("haproxy.cfg").write_text(HAPROXY_DEFAULTS + sections)
    return sandbox.start("haproxy", "haproxy", "-db", "-f", "haproxy.cfg", own_cpu_share=own_cpu_share)


@contextmanager
def steady_load(rate: int, put: Callable[[str], Status], burst: int = 0) -> Iterator[dict[str, Future[Status]]]:
    """Calls `put` with `rate` new job names a second, however long it takes. The first `burst` calls start together.

    Yields the result for each name. All results are complete after the block.
    """
    results: dict[str, Future[Status]] = {}
    is_done, began = threading.Event(), time.monotonic()

    def send() -> None:
        while len(results) < burst or not is_done.wait(max(0, began + len(results) / rate - time.monotonic())):
            job = secrets.token_hex(8)
            results[job] = threads.submit(put, job)

    with ThreadPoolExecutor(200) as threads:
        sender = threads.submit(send)
        try:
            yield results
        finally:
            is_done.set()
            sender.result()

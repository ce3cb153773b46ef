#!/usr/bin/env python3
"""Opens the admin page of a service whose work is in trouble, in a real browser.

    tests/system/test_work_page.py target/debug/work_service [--picture docs/admin-page.png]

Without namespaces, helm or Chromium, exits with 77.
"""

import argparse
import html
import json
import re
from pathlib import Path
from typing import Any

from admin_page import NAME, browse
from ensemble import HOST
from harness.deployments import ALL, WorkService, enter_namespaces, fetch, until


def work(servers: WorkService, n: int = 0) -> dict[str, Any]:
    return json.loads(fetch(servers.http_ports[n], "/quorate/api/work") or "{}")


def assert_shown(dom: str, section: str, *texts: str) -> None:
    found = re.search(f'<section id="{section}-section">(.*?)</section>', dom, re.DOTALL)
    assert found, f"the section {section} is hidden"
    for text in texts:
        assert text in found[1], f"{text} is not in {found[1]}"


def test(servers: WorkService, picture: Path | None) -> None:
    servers.http_ports = [8081, 8082, 8083]
    addresses = [f"{HOST}:{port}" for port in servers.http_ports]
    pages = [f"http://{address}/quorate/" for address in addresses]
    servers.start_until_ready(*ALL)
    servers.make_run_overdue()
    troubles = {"run_hangs": True, "failing_job": "mailer", "returning_job": "reindex", "failing_shard": 17}
    servers.put(0, "/nodes/troubles", json.dumps(troubles))
    servers.put(0, "/refunds", "12.50")
    until("the job has failed often", lambda: sum(servers.value(n, "job_failure_count") for n in ALL) > 18)
    servers.put(0, "/nodes/troubles", '{"failing_shard": "seventeen"}')
    until("the page has the problem", lambda: len(work(servers)["others_with_problems"]) == 2 and work(servers)["queues"][0]["failed"])
    if picture:
        browse("chromium", f"--screenshot={picture}", "--window-size=1200,1010", pages[0])

    servers.put(0, "/refunds", NAME)
    servers.put(1, "/orders/ann", "600")
    dom = ""

    def shows_both_items() -> bool:
        nonlocal dom
        dom = browse("chromium", "--dump-dom", pages[0] + "#/locks/ann")
        return html.escape(NAME) in dom and "12.50" in dom

    until("the page shows the failed items as text", shows_both_items)
    assert "<img" not in dom and "seventeen" not in dom
    assert_shown(dom, "problems", "/troubles", "cannot be decoded", addresses[2])
    assert_shown(dom, "jobs", "running", "overdue", "returned; runs nowhere", "since 2", HOST)
    assert_shown(dom, "shards", "all owned", 'class="tile failing">17<', *addresses)
    assert_shown(dom, "tree", f"<td>holds</td><td>{addresses[1]}</td>")
    assert_shown(dom, "sessions", *addresses)
    print("ok the page shows the problems, the jobs, the shards, the failed items and the holder of a lock")

    holder = work(servers)["jobs"][0]["holder"]
    killed = addresses.index(holder["replica"])
    other = (killed + 1) % 3
    servers.kill(killed)
    # If the killed replica was the leader, the others report no work during the election.
    until("the job has moved", lambda: any(job["previous_term"] for job in work(servers, other).get("jobs", [])[:1]))
    dom = browse("chromium", "--dump-dom", pages[other])
    assert_shown(dom, "jobs", "that process has exited", holder["session"])
    assert f"older release: {holder['replica']}" in dom
    print("ok the page explains the move of a job whose replica was killed")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("work_service", type=Path)
    parser.add_argument("--picture", type=lambda path: Path(path).resolve())
    arguments = parser.parse_args()
    enter_namespaces(["chromium"])
    with WorkService(arguments.work_service.resolve()) as servers:
        test(servers, arguments.picture)


if __name__ == "__main__":
    main()

"""The admin page of a service whose work is in trouble, in a real browser. `--picture docs/pictures/admin-page.png` renews the manual's picture."""

import json
import re
import secrets
import time
from pathlib import Path

from harness.deployments import ALL, WorkService
from harness.ports import HOST
from harness.sandbox import until
from harness.web import are_ready, request
from playwright.sync_api import expect

MARKUP = "<img src=x onerror=document.body.remove()>"


def work(servers, n=0):
    return json.loads(servers.fetch(n, "/quorate/api/work") or "{}")


def assert_shown(page, section, *texts):
    expect(page.locator(f"#{section}-section")).to_be_visible()
    for text in texts:
        expect(page.locator(f"#{section}-section")).to_contain_text(text)


def test_page_shows_troubled_work_and_explains_the_move_of_a_job(sandbox, tabs, pytestconfig):
    servers = WorkService(sandbox)
    servers.http_ports = [8081, 8082, 8083]
    addresses = servers.addresses()
    pages = [f"http://{address}/quorate/" for address in addresses]
    servers.start_until_ready(*ALL)
    servers.make_run_overdue()
    troubles = {"run_hangs": True, "failing_job": "mailer", "returning_job": "reindex", "failing_shard": 17}
    servers.put(0, "/nodes/troubles", json.dumps(troubles))
    servers.put(0, "/refunds", "12.50")
    servers.put(0, "/refunds", "hang")
    until("the job has failed often", lambda: sum(servers.value(n, "job_failure_count") for n in ALL) > 18)
    servers.put(0, "/nodes/troubles", '{"failing_shard": "seventeen"}')
    until("the page has the problem", lambda: len(work(servers)["others_with_problems"]) == 2 and work(servers)["queues"][0]["failed"])
    page = tabs.open(pages[0])
    assert_shown(page, "problems", "/troubles", "cannot be decoded", addresses[2])
    if picture := pytestconfig.option.picture:
        page.set_viewport_size({"width": 1200, "height": 1090})
        page.screenshot(path=picture)

    servers.put(0, "/refunds", MARKUP)
    servers.put(1, "/orders/ann", "600")
    page.goto(pages[0] + "#/locks/ann")
    assert_shown(page, "queues", MARKUP, "12.50")
    assert_shown(page, "jobs", "running", "overdue", "returned; runs nowhere", "since 2", HOST)
    assert_shown(page, "shards", "all owned", *addresses)
    expect(page.locator(".tile.failing")).to_have_text("17")
    assert_shown(page, "tree", f"holds{addresses[1]}")
    assert_shown(page, "sessions", *addresses)
    assert page.locator("img").count() == 0 and "seventeen" not in page.content() and "`" not in page.inner_text("body")

    for section, cause in [("jobs", "relay is unreachable"), ("shards", "row cannot be parsed"), ("queues", "invalid digit")]:
        pointer = page.locator(f"#{section} .pointer").first.inner_text()
        replica, *terms = re.fullmatch("For the cause, search the log of (.*?) for (.*) and (.*)", pointer).groups()
        lines = servers.log(addresses.index(replica)).splitlines()
        assert any(all(term in line for term in [*terms, cause]) for line in lines), pointer
    words = page.locator("#problems code").first.inner_text()
    assert any(words in line and "seventeen" in line for line in servers.log(0).splitlines())

    holder = work(servers)["jobs"][0]["holder"]
    killed = addresses.index(holder["replica"])
    other = (killed + 1) % 3
    servers.kill(killed)
    # If the killed replica was the leader, the others report no work during the election.
    until("the job has moved", lambda: any(job["previous_term"] for job in work(servers, other).get("jobs", [])[:1]))
    page.goto(pages[other])
    assert_shown(page, "jobs", "that process has exited", holder["session"])
    assert_shown(page, "work", f"Not responding: {holder['replica']}")
    assert_shown(page, "problems", "is away")


def test_failing_item_is_red_between_late_retries(sandbox, tabs):
    servers = WorkService(sandbox)
    servers.start_until_ready(*ALL)
    servers.put(0, "/refunds", "12.50")

    def with_old_failures(route):
        answer = route.fetch().json()
        route.fulfill(json={**answer, "now": answer.get("now", 0) + 600_000})

    page = tabs.open("about:blank")
    page.route(re.compile("api/work"), with_old_failures)
    page.goto(f"http://{servers.addresses()[0]}/quorate/")
    assert_shown(page, "queues", "12.50", "failed on 127.0.0.1")
    expect(page.locator("#queues td.bad")).to_contain_text("search the log of")
    page.unroute_all(behavior="wait")


def test_page_shows_the_oldest_claim_of_a_stopped_queue_with_its_replica(sandbox, tabs):
    servers = WorkService(sandbox)
    servers.start_until_ready(*ALL)
    servers.put(0, "/refunds", "hang")
    claim = until("the item is claimed", lambda: work(servers)["queues"][0]["oldest_claim"])
    other = (servers.addresses().index(claim["replica"]) + 1) % 3
    page = tabs.open(f"http://{servers.addresses()[other]}/quorate/")
    assert_shown(page, "queues", "oldest due item", " s · item", f"on {claim['replica']}")
    expect(page.locator("#queues a").last).to_have_attribute("href", "#/queues/refunds/entries/entry-100-0000000000")


def test_page_says_that_it_omits_queues_of_a_different_replica(sandbox, tabs):
    servers = WorkService(sandbox)
    servers.start_until_ready(*ALL)
    for number in range(100):
        servers.put(1, f"/queues/{number}")
    until("the replica reports that", lambda: work(servers)["incomplete"]["queues"])
    page = tabs.open(f"http://{servers.addresses()[0]}/quorate/")
    assert_shown(page, "queues", "This list is incomplete: it has 100 paths")
    assert page.content().count("incomplete") == 1


def test_times_name_the_zone_of_the_browser(sandbox, tabs):
    servers = WorkService(sandbox)
    servers.start_until_ready(*ALL)
    job = until("a job has a holder", lambda: next((job for job in work(servers)["jobs"] if job["holder"] and job["holder"]["since"]), None))
    began = job["holder"]["since"] // 1_000
    for zone, offset, name in [("UTC", 0, "UTC"), ("Asia/Kolkata", 19_800, "UTC+05:30"), ("Pacific/Marquesas", -34_200, "UTC-09:30")]:
        page = tabs.open(f"http://{servers.addresses()[0]}/quorate/", timezone_id=zone)
        since = f"since {time.strftime('%F %T', time.gmtime(began + offset))} {name}"
        expect(page.get_by_text(since, exact=True).first).to_be_visible()


def test_page_shows_nodes_only_behind_authentication(sandbox, tabs):
    addresses, password = [f"{HOST}:{port}" for port in (8081, 8082, 8083)], "correct-horse"
    Path("secret").write_text(secrets.token_hex(32))
    for address in addresses:
        sandbox.start("replicas", sandbox.program("examples/scheduler"), address, *addresses, env={"OPERATOR_PASSWORD": password})
    until("the replicas are ready", lambda: are_ready(*addresses))

    page = tabs.open(f"http://{addresses[0]}/quorate/#/scheduler")
    assert_shown(page, "closed", "has no authentication", "showing_nodes")
    assert_shown(page, "ensemble", "(this server)")
    assert "/scheduler" not in page.content()
    expect(page.locator("#tree-section")).to_be_hidden()

    assert request(f"http://{addresses[0]}/operators/api/tree")[0] == 401
    page = tabs.open(f"http://operator:{password}@{addresses[0]}/operators/#/scheduler")
    assert_shown(page, "shards", "/scheduler/shards")
    expect(page.locator("#children")).to_contain_text("shards")
    assert_shown(page, "sessions", *addresses)
    expect(page.locator("#closed-section")).to_be_hidden()

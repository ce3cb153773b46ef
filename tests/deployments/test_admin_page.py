"""The admin page of the binary, in a real browser."""

import os
import re
import signal
from contextlib import closing
from pathlib import Path
from urllib.parse import quote

import pytest
from harness.sandbox import kill, stop, until
from harness.servers import Servers
from harness.web import fetch
from harness.wire import Session
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from playwright.sync_api import expect

MARKUP_NAME = "<img src=x onerror=document.body.remove()>"
MARKUP_DATA = '</pre><script>document.body.remove()</script><b>bold</b> &amp; "quoted" `ticks`'
TIMING = "tickTime=2000\ninitLimit=10\nsyncLimit=5\n"
OLD = re.compile(r"\bold\b")


class Client(KazooClient):
    def __init__(self, address):
        super().__init__(address, timeout=30)
        self.start(60)

    def create_all(self, paths, **options):
        for start in range(0, len(paths), 1_000):
            transaction = self.transaction()
            for path in paths[start : start + 1_000]:
                transaction.create(path, **options)
            assert all(isinstance(result, str) for result in transaction.commit())

    def close(self):
        self.stop()
        super().close()


@pytest.fixture
def alone(sandbox):
    servers = Servers(sandbox, voters=1, settings="maxClientCnxns=0\n")
    servers.start_until_serving()
    return servers


@pytest.fixture
def client(alone):
    with closing(Client(alone.address(0))) as client:
        yield client


@pytest.fixture
def three(sandbox):
    servers = Servers(sandbox, settings=TIMING)
    servers.start_until_serving()
    return servers


def health(page, n):
    return page.locator(f'#ensemble tr[data-key="{n + 1}"] td:nth-child(2)')


def children(page):
    return page.locator("#children a")


def tab_to(page, target):
    """Presses Tab until an element has the focus."""
    expect(target).to_be_visible()
    for _ in range(40):
        if target.evaluate("element => element === document.activeElement"):
            return
        page.keyboard.press("Tab")
    pytest.fail(f"Tab does not reach {target}")


def test_frozen_or_killed_server_is_unavailable_and_each_panel_is_grey_and_dated(three, tabs):
    [leader] = three.with_mode("leader")
    page = tabs.open(three.admin(leader))
    panels = ["cards-section", "ensemble-section", "charts-section", "tree-panel", "largest-section", "sessions-section", "footer"]

    def assert_old(cause):
        expect(page.locator("#mode")).to_have_text("unavailable")
        expect(page).to_have_title(f"quorate {leader + 1} · unavailable")
        for panel in panels:
            expect(page.locator(f"#{panel}")).to_have_class(OLD)
            expect(page.locator(f"#{panel} > .age")).to_have_text(re.compile(rf"As of 20.* ago: the server {cause}"))
        expect(page.locator("#ensemble")).to_have_css("filter", "grayscale(1)")

    def await_live():
        expect(page.locator("#mode")).to_have_text(re.compile("leader|follower"))
        expect(children(page)).to_have_text(["zookeeper"])
        expect(page.locator("#sessions-range")).to_have_text("none")
        expect(page.locator("#largest a")).to_have_text("/zookeeper")
        expect(page.locator(".old")).to_have_count(0)

    await_live()
    os.kill(three.processes[leader].pid, signal.SIGSTOP)
    assert_old("is not responding")
    os.kill(three.processes[leader].pid, signal.SIGCONT)
    await_live()
    kill(three.processes[leader])
    assert_old("cannot be reached")


def test_dead_member_is_a_problem_on_each_page_but_changes_no_alert_and_no_readiness(three, tabs):
    dead, other = three.with_mode("follower")
    survivors = [other, *three.with_mode("leader")]
    pages = [tabs.open(three.admin(n)) for n in survivors]
    for page in pages:
        expect(page.locator("#ensemble b")).to_have_text(["healthy"] * 3)
    kill(three.processes[dead])
    for n, page in zip(survivors, pages, strict=True):
        expect(health(page, dead)).to_have_text(re.compile(r"^awayit has sent no report for \d+ s"))
        expect(page.locator("#problems")).to_contain_text(f"Server {dead + 1} at 127.0.0.1:{three.servers[dead].quorum} is away")
        assert fetch(three.admin(n) + "health/ready") and "\nproblems 0\n" in fetch(three.admin(n) + "metrics")
    three.start(dead)
    for page in pages:
        expect(page.locator("#ensemble b")).to_have_text(["healthy"] * 3)
        expect(page.locator("#problems-section")).to_be_hidden()


def test_observer_says_why_it_does_not_know_a_different_observer(sandbox, tabs):
    servers = Servers(sandbox, voters=2, observers=2, settings=TIMING)
    servers.start_until_serving()
    page = tabs.open(servers.admin(2))
    expect(page.locator("#ensemble b")).to_have_text(["healthy", "healthy", "healthy", "unknown"])
    expect(health(page, 3)).to_contain_text("see the page of a voter")


def test_member_is_healthy_although_it_refuses_srvr(sandbox, tabs):
    servers = Servers(sandbox)
    for server in servers.servers:
        server.configure(TIMING + "4lw.commands.whitelist=ruok\n", [f"{other.line()};{other.client}" for other in servers.servers])
    servers.start(0, 1, 2)
    until("the server is ready", lambda: fetch(servers.admin(0) + "health/ready"))
    expect(tabs.open(servers.admin(0)).locator("#ensemble b")).to_have_text(["healthy"] * 3)


def test_lock_and_value_follow_their_changes_and_keep_a_selection(alone, client, tabs):
    holder = client.create("/lock/a__lock__", MARKUP_NAME.encode(), sequence=True, makepath=True)
    client.create("/lock/b__lock__", b"bob", sequence=True)
    client.set("/lock", b"first")
    page = tabs.open(alone.admin(0) + "#/lock")
    rows = page.locator("#contenders tr")
    expect(rows).to_contain_text([f"holds{MARKUP_NAME}", "waitsbob"])
    page.locator("#value").select_text()
    client.delete(holder)
    expect(rows).to_have_text([re.compile("^holdsbob")])
    assert page.evaluate("getSelection().toString()") == "first"
    client.set("/lock", b"second")
    expect(page.locator("#value")).to_have_text("second")


def test_bytes_are_hexadecimal_and_a_long_value_can_be_downloaded(alone, client, tabs):
    long_value = bytes(range(256)) * 400
    for path, data in [("/number", b"\0\0\0*"), ("/protobuf", b"\n\x03ann"), ("/text", b"hi"), ("/long", long_value)]:
        client.create(path, data)
    page = tabs.open(alone.admin(0) + "#/number")
    expect(page.locator("#value")).to_have_text("0000  00 00 00 2a")
    page.goto(alone.admin(0) + "#/protobuf")
    expect(page.locator("#value")).to_have_text("0000  0a 03 61 6e 6e")
    page.goto(alone.admin(0) + "#/text")
    page.click("#as-hex")
    expect(page.locator("#value")).to_have_text("0000  68 69")
    page.goto(alone.admin(0) + "#/long")
    expect(page.locator("#node")).to_contain_text("only the first 16,384 bytes")
    with page.expect_download() as download:
        page.click("#download")
    assert Path(download.value.path()).read_bytes() == long_value


def test_filter_and_pages_reach_all_children_and_belong_to_their_node(alone, client, tabs):
    client.create_all(["/wide", *(f"/wide/child-{number:05}" for number in range(20_000)), "/wide/child-15000/inner"])
    page = tabs.open(alone.admin(0) + "#/wide")
    expect(page.locator("#children-range")).to_have_text("1–200 of 20,000")
    page.click("#children-last")
    expect(children(page).last).to_have_text("child-19999")
    page.click("#children-previous")
    expect(children(page).first).to_have_text("child-19600")
    page.reload()
    expect(children(page).first).to_have_text("child-19600")

    page.fill("#children-filter", "child-15000")
    expect(page.locator("#children-range")).to_have_text("1 matching, among 20,000")
    children(page).click()
    expect(children(page)).to_have_text(["inner"])
    expect(page.locator("#children-filter")).to_have_value("")
    page.go_back()
    expect(children(page)).to_have_text(["child-15000"])


def test_keyboard_alone_goes_down_nine_levels_back_and_to_a_typed_path(alone, client, tabs):
    path = "".join(f"/level-{level}" for level in range(9))
    client.create(path, b"bottom", makepath=True)
    page = tabs.open(alone.admin(0))
    for level in range(9):
        tab_to(page, page.locator("#children a", has_text=f"level-{level}"))
        page.keyboard.press("Enter")
        expect(page.locator("#crumbs")).to_be_focused()
    expect(page.locator("#value")).to_have_text("bottom")
    page.go_back()
    expect(children(page)).to_have_text(["level-8"])

    link = children(page).first
    tab_to(page, link)
    client.create(path.replace("level-8", "earlier"))
    expect(children(page)).to_have_text(["earlier", "level-8"])
    expect(children(page).last).to_be_focused()

    page.goto(alone.admin(0))
    tab_to(page, page.locator("#path"))
    page.keyboard.type(path[1:] + "/")
    page.keyboard.press("Enter")
    tab_to(page, page.locator("#as-hex"))
    page.keyboard.press("Space")
    expect(page.locator("#value")).to_contain_text("62 6f 74")
    expect(page.locator("#as-hex")).to_be_focused()


def test_deleted_protected_or_invalid_node_leads_to_its_parent(alone, client, tabs):
    client.create("/app/brief", b"here", makepath=True)
    client.create("/app/closed", b"confidential", acl=[make_digest_acl("ann", "x", all=True)])
    page = tabs.open(alone.admin(0) + "#/app/brief")
    expect(page.locator("#value")).to_have_text("here")
    client.delete("/app/brief")
    for path, cause in [("/app/brief", "no such node"), ("/app/closed", "the ACL does not allow it"), ("/app/..", "..")]:
        page.goto(f"{alone.admin(0)}#{path}")
        expect(page.locator("#node .note")).to_contain_text(cause)
        assert "confidential" not in page.content()
        page.click("#node a")
        expect(children(page)).to_have_text(["closed"])


def test_tree_says_that_there_is_no_quorum_and_returns_with_it(three, tabs):
    page = tabs.open(three.admin(0) + "#/zookeeper")
    expect(children(page).first).to_be_visible()
    stop(three.processes[1], three.processes[2])
    expect(page.locator("#tree-panel > .age")).to_have_text(re.compile("As of .* this server is not serving"))
    page.reload()
    expect(page.locator("#tree-panel > .age")).to_contain_text("Not loaded: this server is not serving")
    expect(page.locator("#sessions-section > .age")).to_contain_text("Not loaded: this server is not serving")
    expect(page.locator("#ensemble b")).to_have_text(["not serving", "away", "away"])
    page.get_by_label("The root").click()
    three.start(1)
    expect(children(page)).to_have_text(["zookeeper"])
    expect(page.locator("#tree-panel")).not_to_have_class(OLD)


def test_all_sessions_connections_ephemeral_nodes_and_watches_can_be_reached(alone, client, tabs):
    paths = [f"/node-{number:03}" for number in range(250)]
    client.create_all(paths, ephemeral=True)
    for path in paths:
        client.exists(path, watch=lambda event: None)
    sessions = [Session(alone.address(0), timeout=40_000) for _ in range(229)]
    page = tabs.open(alone.admin(0))
    for name, total in [("sessions", 230), ("connections", 230), ("ephemerals", 250), ("watches", 250)]:
        expect(page.locator(f"#{name}-range")).to_have_text(f"1–200 of {total}")
        page.click(f"#{name}-next")
        expect(page.locator(f"#{name} tbody tr")).to_have_count(total - 200)
    page.fill("#sessions-filter", hex(client.client_id[0]))
    page.click("text=Show all 250")
    expect(page.locator("#ephemerals-filter")).to_be_focused()
    expect(page.locator("#ephemerals-range")).to_have_text("1–200 of 250")
    page.click("#ephemerals-last")
    expect(page.locator("#ephemerals a").last).to_have_text("/node-249")
    for session in sessions:
        session.drop()


def test_markup_stays_text_and_invisible_characters_can_be_told_apart(alone, client, tabs):
    names = [" ", "  ", MARKUP_NAME, "a b", "a\u00a0b", "a\u200bb", "a\u202eb", "ab"]
    client.create_all(["/odd", *(f"/odd/{name}" for name in names)], value=b" \t\n")
    client.set(f"/odd/{MARKUP_NAME}", MARKUP_DATA.encode())
    client.get(f"/odd/{MARKUP_NAME}", watch=lambda event: None)
    client.create("/odd/mine", ephemeral=True)
    page = tabs.open(alone.admin(0) + "#/odd")
    expect(children(page)).to_have_count(len(names) + 1)
    assert children(page).all_text_contents() == [*sorted(names), "mine"]
    looks = {page.locator("#children li").nth(index).screenshot() for index in range(len(names))}
    assert len(looks) == len(names)
    expect(page.locator("#value .space, #value .invisible")).to_have_count(3)

    session = hex(client.client_id[0])
    expect(page).to_have_title("quorate 1 · standalone")
    expect(page.locator("#largest")).to_contain_text("/odd/mine")
    expect(page.locator("#sessions")).to_contain_text(re.compile(f"{session}.*/odd/mine"))
    expect(page.locator("#connections")).to_contain_text(session)
    expect(page.locator("#watches")).to_contain_text(MARKUP_NAME)
    until("the charts have nine lines", lambda: page.locator('#charts path[d*="L"]').count() == 9)

    children(page).first.click()
    expect(page).to_have_url(alone.admin(0) + "#/odd/%20")
    page.goto(alone.admin(0) + "#" + quote(f"/odd/{MARKUP_NAME}"))
    expect(page.locator("#value")).to_have_text(MARKUP_DATA)
    expect(page.locator("img, #node b, #node code:text('ticks')")).to_have_count(0)

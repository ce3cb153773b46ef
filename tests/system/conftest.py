"""The options and fixtures of all tests. `harness/__init__.py` is the map of the code that they share."""

import logging
import os
import signal
from collections.abc import Generator, Iterator
from contextlib import closing
from pathlib import Path

import pytest
from harness import namespaces
from harness.browser import Tabs, chromium
from harness.sandbox import ROOT, Sandbox

# `.ci/run` treats this exit code as a skip. For any other caller, it is a failure.
ALL_SKIPPED = 77


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--programs", type=os.path.abspath, default=ROOT / "target/debug", help="the directory with the built programs")
    parser.addoption("--old-programs", type=os.path.abspath, help="the output of scripts/build-release.sh, for the upgrade")
    parser.addoption("--image", help="the tag of an image from deploy/build.sh, for the chart")
    parser.addoption("--long", action="store_true", help="run more scenarios and more rounds than .ci/run does")
    parser.addoption("--picture", type=os.path.abspath, help="where test_work_page.py saves the manual's screenshot")


def pytest_cmdline_main() -> None:
    # Only root has `ip` and `haproxy` in its usual path.
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    namespaces.enter()
    # The first process of a PID namespace ignores signals that it does not handle.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.option.long:
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("long")])
        items[:] = [item for item in items if not item.get_closest_marker("long")]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and isinstance(sandbox := item.funcargs.get("sandbox"), Sandbox):
        report.sections += [(str(log), "\n".join(log.read_text().splitlines()[-25:])) for log in sorted(sandbox.folder.glob("*.log"))]
    return report


def pytest_sessionfinish(session: pytest.Session) -> None:
    reporter = session.config.pluginmanager.getplugin("terminalreporter")
    if session.exitstatus == 0 and reporter and "skipped" in reporter.stats and "passed" not in reporter.stats:
        session.exitstatus = ALL_SKIPPED


@pytest.fixture
def sandbox(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, pytestconfig: pytest.Config) -> Iterator[Sandbox]:
    """Runs the test in an empty directory and, if the machine has namespaces, in an empty network."""
    monkeypatch.chdir(tmp_path)
    namespaces.renew_network()
    with closing(Sandbox(tmp_path, Path(pytestconfig.option.programs))) as sandbox:
        yield sandbox


@pytest.fixture
def tabs(sandbox: Sandbox) -> Iterator[Tabs]:
    """Starts a browser in the network of the sandbox."""
    with chromium() as tabs:
        yield tabs


@pytest.fixture
def is_long(pytestconfig: pytest.Config) -> bool:
    return pytestconfig.option.long

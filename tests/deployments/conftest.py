"""The options and fixtures of all tests. `harness/__init__.py` is the map of the code that they share."""

import logging
import multiprocessing
import os
import signal
from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from pathlib import Path

import pytest
from harness import namespaces
from harness.browser import Tabs, chromium
from harness.overload import Overloaded
from harness.sandbox import ROOT, Sandbox

# `.ci/run` treats this exit code as a skip. For any other caller, it is a failure.
ALL_SKIPPED = 77
# The options that replace a test's own sizes; see the fixture `size`.
SIZES = {
    "connections": "the connections of an overload",
    "files": "the limit of file descriptors for each overloaded server",
    "nodes": "the nodes in the tree",
    "operations": "the requests in test_differential.py",
    "rate": "the writes per second in test_backup_cost.py",
    "rounds": "the rounds of a measurement, or the leaders to kill",
    "seconds": "the length of each round",
    "seed": "the seed of random requests",
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--programs", type=os.path.abspath, default=ROOT / "target/debug", help="the directory with the built programs")
    parser.addoption("--old-programs", type=os.path.abspath, help="the output of scripts/build-release.sh, for the upgrade")
    parser.addoption("--image", help="the tag of an image from deploy/build.sh, for the chart")
    parser.addoption("--long", action="store_true", help="run more scenarios and more rounds than .ci/run does")
    parser.addoption("--picture", type=os.path.abspath, help="where test_work_page.py saves the manual's screenshot")
    parser.addoption("--no-skips", action="store_true", help="fail if a test is skipped")
    parser.addoption("--output", type=os.path.abspath, help="where a test that generates fixtures saves them")
    parser.addoption("--kazoo-python", type=os.path.abspath, help="an interpreter with the packages that kazoo's own tests need")
    parser.addoption("--solr", type=os.path.abspath, help="an installation of Solr 10, which has the jars for test_kafka.py")
    parser.addoption("--victim", choices=["leader", "follower"], default="leader", help="the server to overload")
    parser.addoption("--requests", help="the kinds in harness/expensive_requests.py to send, separated by commas")
    parser.addoption("--backup-file", type=os.path.abspath, help="where test_backup_cost.py writes, if not on the servers' disk")
    parser.addoption("--history", action="append", default=[], metavar="PATH", help="test_differential.py prints the requests for it")
    for name, meaning in SIZES.items():
        parser.addoption(f"--{name}", type=int, help=meaning)


def restore_sigterm() -> None:
    signal.signal(signal.SIGTERM, signal.SIG_DFL)


def pytest_cmdline_main() -> None:
    # Only root has `ip` and `haproxy` in its usual path.
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    namespaces.enter()
    # The first process of a PID namespace ignores signals that it does not handle.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    # Only a forked child is in the network of its test. `terminate` must still end it silently.
    multiprocessing.set_start_method("fork")
    os.register_at_fork(after_in_child=restore_sigterm)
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
    if session.exitstatus == 0 and reporter and "skipped" in reporter.stats:
        if session.config.option.no_skips:
            reporter.write_line("\nThe run has failed, because --no-skips is set and a test was skipped.")
            session.exitstatus = pytest.ExitCode.TESTS_FAILED
        elif "passed" not in reporter.stats:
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


@pytest.fixture
def size(pytestconfig: pytest.Config, is_long: bool) -> Callable[..., float]:
    """Returns a function that chooses one of `SIZES`: the option if it is given, and otherwise the test's usual or long value."""

    def choose(name: str, usual: float, long: float | None = None) -> float:
        given = pytestconfig.getoption(name)
        return given if given is not None else long if is_long and long is not None else usual

    return choose


@pytest.fixture
def old_programs(pytestconfig: pytest.Config) -> Path:
    """Returns the directory with the programs of the last release."""
    if not pytestconfig.option.old_programs:
        pytest.skip("needs --old-programs")
    return Path(pytestconfig.option.old_programs)


@pytest.fixture
def overloaded(sandbox: Sandbox, pytestconfig: pytest.Config) -> Iterator[Callable[..., Overloaded]]:
    """Returns a function that starts three servers for an overload. They must all be serving after the test."""
    option, started = pytestconfig.option, []

    def start(settings: str = "", files: int | None = None) -> Overloaded:
        started.append(Overloaded(sandbox, settings, option.files or files, option.victim, option.long))
        return started[-1]

    yield start
    for servers in started:
        servers.until_serving()

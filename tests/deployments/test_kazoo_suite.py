"""kazoo's own tests, with quorate in place of ZooKeeper. Each run takes about three minutes."""

import re

import pytest
from harness.sandbox import PATIENCE, ROOT

REVERSED = "keepClientsDuringElection=false answerBeforeLocalSync=true"


@pytest.mark.parametrize("settings", ["", REVERSED], ids=["defaults", "reversed"])
def test_all_pass_as_with_zookeeper(sandbox, pytestconfig, settings):
    python = pytestconfig.option.kazoo_python
    if not python:
        pytest.skip("needs --kazoo-python")
    env = {"PROGRAMS": str(sandbox.programs), "SETTINGS": settings, "PYTHONPATH": str(ROOT / "tests/deployments"), "TMPDIR": str(sandbox.folder)}
    # The plug-in starts the servers; the suite only requires that a class path is set.
    env |= {"ZOOKEEPER_VERSION": "3.8.0", "ZOOKEEPER_CLASSPATH": "none", "ZOOKEEPER_PORT_OFFSET": "24000"}
    options = ["-q", "--tb=short", "-p", "no:cacheprovider", "-p", "kazoo_plugin", "--pyargs", "kazoo.tests"]
    # `test_errno` uses no server. It closes a file, and fails if a client of an earlier test reuses the descriptor.
    suite = sandbox.start("suite", python, "-B", "-W", "ignore", "-m", "pytest", *options, "-k", "not test_errno", env=env)
    suite.wait(10 * PATIENCE)
    report = sandbox.log("suite")
    assert not re.findall(r"^(?:FAILED|ERROR) .*", report, re.MULTILINE)
    summary = re.search(r"^\d+ passed.* in .*", report, re.MULTILINE)
    assert summary, "the suite has not finished"
    print(summary[0])

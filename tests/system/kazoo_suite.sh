#!/usr/bin/env bash
# Runs kazoo's own test suite with three `quorate server` processes instead of ZooKeeper. Takes about three minutes; needs python3.
# The variable QUORATE can name a program that is built already, by its absolute path.
set -euo pipefail
cd "$(dirname "$0")/../.."
venv=target/interop/kazoo-suite
if [ ! -e "$venv/ready" ]; then
  python3 -m venv "$venv"
  # The suite creates its certificates with functions that pyOpenSSL removed in version 24.
  "$venv/bin/pip" install -q kazoo==2.11.0 pytest 'pyopenssl<24' pyjks objgraph
  touch "$venv/ready"
fi
[ -n "${QUORATE:-}" ] || cargo build --release -p quorate-server
export QUORATE=${QUORATE:-$PWD/target/release/quorate} PYTHONPATH=$PWD/tests/system
# The plug-in starts the servers; the suite only requires that a class path is set.
export ZOOKEEPER_VERSION=3.8.0 ZOOKEEPER_CLASSPATH=none ZOOKEEPER_PORT_OFFSET=${ZOOKEEPER_PORT_OFFSET:-24000}
# With this variable, the suite checks the installation of ZooKeeper in kazoo's own CI.
unset CI
report=target/interop/kazoo-suite.log
# `test_errno` uses no server. It closes a file, and fails if a client of an earlier test reuses the descriptor.
"$venv/bin/python" -W ignore -m pytest -q -p no:cacheprovider -p kazoo_plugin --tb=short --pyargs kazoo.tests -k 'not test_errno' "$@" >"$report" 2>&1 || true
grep -E '^[0-9]+ (passed|failed).* in ' "$report"

if grep -E '^(FAILED|ERROR) ' "$report"; then
  echo "these tests fail here but pass with ZooKeeper 3.8; see $report" >&2
  exit 1
fi

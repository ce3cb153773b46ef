#!/usr/bin/env bash
# Upgrades a running ensemble from an earlier commit to target/debug/quorate, goes back, and upgrades again.
#
#   cargo build -p quorate-server && scripts/upgrade.sh [COMMIT [OPTION…]]
#
# The default COMMIT is the one that brought versioned formats to the main branch. Replace it only with a release. The options are
# passed to tests/interop/upgrade.py.
set -euo pipefail
cd "$(dirname "$0")/.."

old=${1:-92bbf7fe053854e86af9479ae8be5187ae78dad2}
sources=target/upgrade/sources
rm -rf "$sources"
mkdir -p "$sources"
# With -m the files get the current time. Otherwise cargo would reuse the build of a later commit.
git archive "$old" | tar -x -m -C "$sources"
cargo build -p quorate-server --locked --manifest-path "$sources/Cargo.toml" --target-dir target/upgrade/build
exec python3 tests/interop/upgrade.py --old target/upgrade/build/debug/quorate --new target/debug/quorate "${@:2}"

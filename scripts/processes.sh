#!/usr/bin/env bash
# Runs real servers under partitions, kills, pauses, full disks and changes of the members, and checks the histories of their clients.
#
#   scripts/processes.sh [--seconds 60] [--seed N] [--program QUORATE] [--keep DIR]
#
# Without --program, builds target/debug/quorate. New rounds begin for --seconds; a round takes about 40 seconds. A failed run leaves its
# history, and the logs and data of its servers, in DIR/seed-N (target/failed-runs).
#
# Needs Linux with util-linux, iproute2 and nftables, and either root or user namespaces. Without them, exits with 77.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)

if [[ " $* " != *" --program "* ]]; then
    cargo build --manifest-path "$root/Cargo.toml" --target-dir "$root/target" -p quorate-server --locked
    set -- --program "$root/target/debug/quorate" "$@"
fi
exec cargo run --manifest-path "$root/tests/consistency/Cargo.toml" --bin faults --locked -- --keep "$root/target/failed-runs" "$@"

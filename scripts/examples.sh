#!/usr/bin/env bash
# Runs the examples that end by themselves, once `cargo long-tests --no-run` has built them. Each fails if its claims are wrong.
set -euo pipefail
cd "$(dirname "$0")/.."

for example in replicas replicated_log one_service job_queue key_value patterns embedded_quorum on_smol without_tokio custom_transport \
    bare_counter bare_server pure_parts three_peers peer_host election_and_zab deterministic_expiry test_your_service; do
    printf '\n== %s ==\n' "$example"
    "target/debug/examples/$example"
done

printf '\n== the default features need no tokio ==\n'
crates=$(cargo tree --locked --package quorate-examples --edges normal --prefix none)
! grep '^tokio' <<<"$crates"

#!/usr/bin/env bash
# Upgrades running ensembles from the earlier releases to target/debug/quorate, while clients write.
#
#   cargo build --workspace --all-features --bins --example replicas
#   scripts/upgrade.sh [COMMIT [OPTION…]]
#
# From 0.1.5 and each later release, the servers are upgraded one by one, go back, and are upgraded again. So are servers with
# `members`, also on a custom transport, and replicas with seeds where the machine has network namespaces. From 0.1.0, all servers are
# stopped and then started with the new program. With a COMMIT, only the upgrade from that commit runs, and the options are passed to
# the script for its servers.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/releases.sh

upgrade() {
    local old status=0
    old=$(scripts/build-release.sh "$1")
    printf '\n== from %s ==\n' "$1"
    local programs=(--old "$old/quorate" --new target/debug/quorate)
    if git merge-base --is-ancestor "$1" "$first_release"; then
        python3 tests/interop/upgrade_all_at_once.py "${programs[@]}" "${@:2}"
    else
        python3 tests/interop/upgrade.py "${programs[@]}" --with-lock "$old/with_lock" "${@:2}"
    fi
    if [ -x "$old/fixed_list" ]; then
        for transport in built-in custom; do
            python3 tests/interop/upgrade_members.py --old "$old/fixed_list" --new target/debug/fixed_list --transport $transport
        done
    fi
    [ -x "$old/replicas" ] || return 0
    .ci/pytest tests/system/test_upgrade_replicas.py --old-programs "$old" || status=$?
    [ $status != 77 ] || { echo 'SKIPPED: replicas with seeds (need namespaces and iproute2)'; return 0; }
    return $status
}

if [ $# -gt 0 ]; then
    upgrade "$@"
else
    for release in "${direct_upgrades[@]}" "$first_release"; do
        upgrade "$release"
    done
fi

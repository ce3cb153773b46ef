#!/usr/bin/env bash
# Checks other targets than Linux, from Linux.
#
#   scripts/targets.sh wasm       runs three peers as WebAssembly, built without a C compiler; needs Node.js 26
#   scripts/targets.sh macos      type-checks the workspace, except for a benchmark that needs Linux
#   scripts/targets.sh windows    runs the library's unit tests and three examples; needs Wine, MinGW, iproute2 and root
#
# The compiler and its standard libraries come from conda-forge. Exits with 77 if this machine lacks something.
set -euo pipefail
cd "$(dirname "$0")/.."
source .ci/tools.sh

need() { for program; do command -v "$program" >/dev/null || { echo "$program is missing" >&2; exit 77; }; done; }

wasm() {
    need node
    node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)' || { echo 'needs Node.js 26 or newer' >&2; exit 77; }
    CC_wasm32_unknown_unknown=false cargo build --locked --ignore-rust-version -p quorate-examples --example three_peers --target wasm32-unknown-unknown
    node -e 'WebAssembly.instantiate(fs.readFileSync(process.argv[1])).then(({ instance }) => process.exit(instance.exports.main(0, 0)))' \
        "$CARGO_TARGET_DIR/wasm32-unknown-unknown/debug/examples/three_peers.wasm"
}

macos() {
    # Nothing is linked, so the C code of ring and mimalloc need not be compiled.
    CC_aarch64_apple_darwin=true CXX_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true \
        cargo check --locked --ignore-rust-version --workspace --all-features --lib --bins --tests --examples --target aarch64-apple-darwin
}

windows() {
    need wine x86_64-w64-mingw32-gcc ip
    unshare --net true || exit 77
    local built=$CARGO_TARGET_DIR/x86_64-pc-windows-gnu/debug
    rm -f "$built"/deps/quorate-*.exe
    local flags=(--locked --ignore-rust-version -Zbuild-std --target x86_64-pc-windows-gnu --profile dev --features http,tokio)
    cargo test "${flags[@]}" --no-run -p quorate --lib
    cargo build "${flags[@]}" --example embedded_quorum --example peer_host --example replicas
    export WINEPREFIX=$CARGO_TARGET_DIR/wine WINEDEBUG=-all
    [ -d "$WINEPREFIX" ] || in_wine winecfg -v win10
    # Rust takes its entropy from a library that Wine 8 lacks.
    x86_64-w64-mingw32-gcc -shared -x c - -o "$WINEPREFIX/drive_c/windows/system32/bcryptprimitives.dll" <<'END'
#include <windows.h>
#include <ntsecapi.h>
BOOL WINAPI ProcessPrng(PBYTE into, SIZE_T count) { return RtlGenRandom(into, count); }
END
    for example in embedded_quorum peer_host replicas; do
        in_wine "$built/examples/$example.exe"
    done
    # These tests delete a file that is open. Wine 8 keeps its name until it is closed.
    in_wine "$built"/deps/quorate-*.exe --quiet \
        --skip={storage_works_as_on_a_real_directory,overlapping_backups_to_one_file,check_makes_way_for_a_purge}
}

# Runs a program under Wine, in a network that has only loopback.
in_wine() {
    # Temporary files are named after the process id, which Wine repeats.
    rm -rf "$WINEPREFIX"/drive_c/users/*/Temp/*
    unshare --net sh -c 'ip link set lo up; timeout 1800 wine "$@" </dev/null; status=$?; wineserver -k; wineserver -w; exit $status' sh "$@"
}

[[ ${1:-} =~ ^(wasm|macos|windows)$ ]] || { echo "usage: $0 wasm|macos|windows" >&2; exit 2; }
# The newest that conda-forge has. It is older than `rust-version`, so every command ignores that.
version=1.96.0
compiler=$tools/cross-$version
if [ ! -x "$compiler/bin/cargo" ]; then
    need micromamba
    micromamba create --yes --quiet --prefix "$compiler" --channel conda-forge \
        rust{,-src,-std-aarch64-apple-darwin,-std-wasm32-unknown-unknown}=$version
fi
# conda-forge has no standard library for MinGW, and building one is an unstable feature.
export PATH=$compiler/bin:$PATH:/usr/sbin RUSTC_BOOTSTRAP=1 CARGO_TARGET_DIR=$PWD/target/cross
# The project's own crates use features that are stable only since then.
export RUSTC_WORKSPACE_WRAPPER=$compiler/with-features
printf '#!/bin/sh\nexec "$@" -Zcrate-attr="feature(%s)"\n' bool_to_result,drop_guard,never_type,result_option_map_or_default,trim_prefix_suffix \
    >"$RUSTC_WORKSPACE_WRAPPER"
chmod +x "$RUSTC_WORKSPACE_WRAPPER"
"$1"

#!/usr/bin/env bash
# Builds the program with profile-guided optimisation, as target/pgo/quorate. The ensemble benchmark provides the load for the profile.
#
# Needs Linux, and llvm-profdata for the LLVM version that `rustc -vV` shows: `rustup component add llvm-tools`, or set LLVM_PROFDATA.
set -euo pipefail
cd "$(dirname "$0")/.."

host=$(rustc -vV | sed -n 's/^host: //p')
profdata=${LLVM_PROFDATA:-$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata}
if ! command -v "$profdata" >/dev/null; then
    echo "$profdata is missing; run \`rustup component add llvm-tools\`, or set LLVM_PROFDATA" >&2
    exit 2
fi

work=$PWD/target/pgo
program=$work/$host/production/quorate

# With --target, the flag does not apply to build scripts.
build() {
    CARGO_ENCODED_RUSTFLAGS=$1 cargo build --locked --profile production -p quorate-server --target "$host" --target-dir "$work"
}

rm -rf "$work/profiles"
build "-Cprofile-generate=$work/profiles"
cargo run --locked --release --manifest-path benches/ensemble/Cargo.toml -- \
    --program "$program" --systems quorate --rounds 1 --keys 200000 --plot "$work/training.svg"
"$profdata" merge -o "$work/profiles/merged.profdata" "$work"/profiles/*.profraw
build "-Cprofile-use=$work/profiles/merged.profdata"
cp "$program" "$work/quorate"
echo "the program is target/pgo/quorate"

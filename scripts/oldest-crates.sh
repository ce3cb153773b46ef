#!/usr/bin/env bash
# Runs the library's tests with the oldest versions that Cargo.toml allows of the crates that hosts use too. The other crates that
# users add must compile with them.
#
# It works on a copy of the sources, so that Cargo.lock stays as it is.
set -euo pipefail
cd "$(dirname "$0")/.."

shared=(async-trait bytes futures http hyper hyper-util serde serde_json thiserror tokio tokio-util tracing)
export CARGO_TARGET_DIR=$PWD/target/oldest-crates
copy=$CARGO_TARGET_DIR/sources

rm -rf "$copy"
mkdir -p "$copy"
git ls-files -z --cached --others --exclude-standard | tar --create --null --files-from - | tar --extract --directory "$copy"
cd "$copy"

# The program and the tools may need newer versions.
sed -E -i.old -e 's|^members = .*|members = [".", "crates/*"]|' -e '/^default-members/d' Cargo.toml
for crate in "${shared[@]}"; do
    sed -E -i.old "s/^($crate = (\{ version = )?\")([0-9])/\1=\3/" Cargo.toml
    grep -E "^$crate = (\{ version = )?\"=" Cargo.toml || { echo "Cargo.toml has no version of $crate" >&2; exit 1; }
done
cargo generate-lockfile

cargo test -p quorate --features http --lib --test library --test releases
cargo check -p quorate-admin -p quorate-sim -p quorate-tonic -p quorate-zookeeper --all-features

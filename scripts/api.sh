#!/usr/bin/env bash
# Checks that programs written against a release still compile. Needs the git history.
#
#   scripts/api.sh examples   compiles the examples of the releases against today's crates
#   scripts/api.sh compare    compares the public items of all crates with those of the latest release, hidden ones too, and
#                             refuses new closed types; needs cargo-semver-checks and python3
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/releases.sh

root=$PWD
work=$root/target/api
crates=(quorate quorate_admin quorate_server quorate_sim quorate_zookeeper)
# The examples of e7dac91 that compile unchanged. Those that use `sim` or `protocol` cannot: these modules are crates now.
first_examples=(configuration custom_transport fair_lock group_membership on_smol service_registry three_processes)

examples() {
    local package=$work/examples release name file
    rm -rf "$package"
    mkdir -p "$package/e7dac91"
    for release in "${releases[@]:1}"; do
        git archive --prefix "$release/" "$release:examples" | tar -x -m -C "$package"
        rm "$package/$release"/{Cargo.toml,lib.rs}
    done
    for name in "${first_examples[@]}"; do git show "e7dac91:examples/$name.rs" >"$package/e7dac91/$name.rs"; done
    # No alias brings back a field. Two examples use such fields, and get the edits that the upgrade page asks for.
    git show e7dac91:examples/custom_storage.rs | sed 's/{ doing:/{ operation:/' >"$package/e7dac91/custom_storage.rs"
    git show e7dac91:examples/embedded_quorum.rs | sed 's/because_of/proposed_by/; s/mode, from }/mode }/; s/{mode} from {from}/{mode}/' \
        >"$package/e7dac91/embedded_quorum.rs"
    # The same versions and the same profile as the workspace, so that most dependencies are compiled already.
    cp Cargo.lock "$package"
    cat >"$package/Cargo.toml" <<TOML
[workspace]

[package]
name = "released-examples"
edition = "2024"

[dependencies]
async-trait = "*"
axum = { version = "*", default-features = false, features = ["http1", "tokio"] }
bytes = "*"
futures = { version = "*", default-features = false, features = ["std", "async-await", "executor", "thread-pool"] }
hyper = { version = "*", features = ["client", "http1"] }
hyper-util = { version = "*", features = ["tokio"] }
quorate = { path = "../../..", features = ["http"] }
quorate-admin = { path = "../../../crates/admin" }
quorate-sim = { path = "../../../crates/sim", features = ["axum"] }
quorate-zookeeper = { path = "../../../crates/zookeeper", features = ["tokio"] }
serde = { version = "*", features = ["derive"] }
smol = "*"
tokio = { version = "*", default-features = false, features = ["macros", "net", "process", "rt-multi-thread", "signal", "time"] }
tracing-subscriber = { version = "*", default-features = false, features = ["std", "fmt"] }

[profile.dev]
debug = false
incremental = false

[lints.rust]
deprecated = "allow"
TOML
    for file in $(cd "$package" && echo */*.rs */*/main.rs); do
        name=${file%.rs}
        printf '\n[[example]]\nname = "%s"\npath = "%s"\n' "of_${name//\//_}" "$file" >>"$package/Cargo.toml"
    done
    cargo check --manifest-path "$package/Cargo.toml" --target-dir target --examples --keep-going
}

# describe SOURCES OUT: writes rustdoc's JSON for the crates in SOURCES to OUT.
#
# cargo-semver-checks can do that itself, but it compiles the dependencies again for each crate and version.
describe() {
    # JSON needs RUSTC_BOOTSTRAP. Only rustdoc gets it: build scripts would notice it, and everything would be compiled again.
    printf '#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@"\n' >"$work/rustdoc"
    chmod +x "$work/rustdoc"
    # Cargo does not know these files. The flag that differs in each run keeps it from skipping rustdoc.
    RUSTDOC=$work/rustdoc RUSTDOCFLAGS="-Z unstable-options --output-format json --document-private-items --document-hidden-items \
        --cap-lints allow --cfg run_$$" \
        cargo doc --manifest-path "$1/Cargo.toml" --target-dir target --workspace --exclude quorate-examples --exclude quorate-tests --exclude 'quorate-shared-*' --all-features --lib --no-deps
    rm -rf "$2"
    mkdir "$2"
    for crate in "${crates[@]}"; do mv "target/doc/$crate.json" "$2"; done
}

# Each release has all public items of the one before it, so one comparison covers them all.
compare() {
    local sources=$work/sources old new=$work/current crate status=0
    old=$work/$last_release-$(rustc --version | cut -d ' ' -f 2)
    mkdir -p "$work"
    if [[ ! -f $old/${crates[-1]}.json ]]; then
        rm -rf "$sources"
        mkdir "$sources"
        git archive "$last_release" | tar -x -m -C "$sources"
        # With the same version, cargo would take the release's crates for today's: they share the target folder.
        git show "$last_release:Cargo.toml" | sed 's/^version = "\(.*\)"/version = "\1+released"/' >"$sources/Cargo.toml"
        describe "$sources" "$old"
        rm -rf "$sources"
    fi
    describe "$root" "$new"
    for crate in "${crates[@]}"; do
        python3 scripts/show_hidden.py <"$old/$crate.json" >"$work/baseline.json"
        python3 scripts/show_hidden.py <"$new/$crate.json" >"$work/current.json"
        cargo semver-checks --release-type minor --baseline-rustdoc "$work/baseline.json" --current-rustdoc "$work/current.json" || status=1
        python3 scripts/closed_types.py "$old/$crate.json" "$new/$crate.json" || status=1
    done
    return "$status"
}

case ${1:-} in
examples | compare) "$1" ;;
*) sed -n '2,/^set /s/^# \{0,1\}//p' scripts/api.sh >&2; exit 2 ;;
esac

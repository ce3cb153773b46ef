#!/usr/bin/env bash
# Checks that the crates work outside this repository, with the newest dependencies. Run it before a release, on a commit.
#
#   scripts/packages.sh               checks everything
#   scripts/packages.sh first-test    only builds and runs the first test of the guide, from nothing, and prints its times
#
# A new project runs the example `replicas`: once with the crates from a git URL, and once with those of `cargo package`. The
# packages must build without warnings, pass their doc tests, and have their licences and a README whose links work.
set -euo pipefail
cd "$(dirname "$0")/.."

root=$PWD
crates=(quorate quorate-admin quorate-server quorate-sim quorate-sim-libc quorate-tonic quorate-zookeeper)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# block LANGUAGE PAGE [N]: prints the first block of code in that language on a page, or the Nth.
block() {
    awk -v start="^\`\`\`$1" -v n="${3:-1}" 'inside && /^```/ { exit } inside; $0 ~ start && --n == 0 { inside = 1 }' "$root/$2"
}

# Follows the guide in a new project, with no settings but those of the guide.
first_test() (
    setup=docs/start/first-service.md testing=docs/test/your-service.md
    unset CARGO_TARGET_DIR CARGO_INCREMENTAL RUSTFLAGS "${!CARGO_PROFILE_@}" "${!QUORATE_@}"
    cd "$work"
    ln -s "$root" quorate
    eval "$(block sh "$setup")"
    { block toml "$setup"; block toml "$testing"; } >>Cargo.toml
    mkdir tests .cargo
    block toml "$testing" 2 >.cargo/config.toml
    block rust "$testing" >tests/quorum.rs

    TIMEFORMAT='from nothing to the result: %U s user, %S s system'
    time cargo test >test.log 2>&1 || true
    cat test.log
    grep -qx 'api-1 runs, but is not registered' test.log
    grep -q 'FAULT' test.log

    sed -i.old 's/10.0.0.1:80/10.0.0.2:80/' tests/quorum.rs
    TIMEFORMAT='the build after an edit: %U s user, %S s system'
    time cargo test --no-run
)

case ${1-} in
    first-test) first_test; exit ;;
    '') first_test ;;
    *) echo "usage: scripts/packages.sh [first-test]" >&2; exit 2 ;;
esac

export CARGO_TARGET_DIR=$root/target/packages CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0

# project DIR SOURCE…: creates a project with the example. SOURCE are the flags for `cargo add`; NAME in them stands for the crate.
project() {
    cargo new --quiet --vcs none "$1"
    cp "$root"/examples/replicas/{main,service,counter,demo}.rs "$1/src"
    (
        cd "$1" && shift
        cargo add --quiet quorate "${@//NAME/quorate}" --features tokio
        cargo add --quiet quorate-admin "${@//NAME/quorate-admin}"
        cargo add --quiet futures
        cargo add --quiet tokio --features macros,rt-multi-thread,signal,time
        cargo add --quiet tracing-subscriber
    )
}

project "$work/from-git" --git "file://$root" --rev "$(git rev-parse HEAD)"
(cd "$work/from-git" && cargo run)

cargo package --no-verify "${crates[@]/#/--package=}"
mkdir "$work/unpacked"
cd "$work/unpacked"
printf '[workspace]\nmembers = ["*"]\nresolver = "2"\n\n[patch.crates-io]\n' >Cargo.toml
for crate in "${crates[@]}"; do
    mkdir "$crate"
    tar -xzmf "$CARGO_TARGET_DIR/package/$crate"-[0-9]*.crate --strip-components 1 -C "$crate"
    echo "$crate = { path = \"$crate\" }" >>Cargo.toml
    readme=$crate/$(sed -n 's/^readme = "\(.*\)"/\1/p' "$crate/Cargo.toml")
    ls "$crate"/LICENSE-{APACHE,MIT} "$readme" >/dev/null
    if grep -n '](' "$readme" | grep -v '](https://'; then echo "$readme has a relative link" >&2; exit 1; fi
done
project from-package --path ../NAME
cargo run --package from-package
cargo test --workspace --all-features --doc 2>&1 | tee test.log
if grep '^warning: .* generated' test.log; then exit 1; fi

#!/usr/bin/env bash
# Builds the programs of an earlier release from the git history, and prints the folder that has them: `quorate`, and the examples
# `with_lock` and `replicas` if the release has them. From 0.1.3 on, it also has today's tool `fixed_list`.
# Each release is built once, unoptimised. All releases share their dependencies.
#
#   scripts/build-release.sh COMMIT
set -euo pipefail
cd "$(dirname "$0")/.."

commit=$(git rev-parse --verify "${1:?usage: scripts/build-release.sh COMMIT}^{commit}")
home=$PWD/target/releases
programs=$home/$commit
if [ ! -x "$programs/quorate" ]; then
    sources=$home/sources
    rm -rf "$sources"
    mkdir -p "$sources" "$programs"
    # With -m the files get the current time. Otherwise cargo would reuse the build of another commit.
    git archive "$commit" | tar -x -m -C "$sources"
    export CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0
    build=(cargo build --locked --manifest-path "$sources/Cargo.toml" --target-dir "$home/build" -p quorate-server --bin quorate)
    examples=()
    [ ! -f "$sources/examples/with_lock.rs" ] || examples+=(with_lock)
    [ ! -d "$sources/examples/replicas" ] || examples+=(replicas)
    if [ -d "$sources/src/service" ]; then
        cp -r tests/tools/src/bin/fixed_list "$sources/examples"
        printf '\n[[example]]\nname = "fixed_list"\npath = "fixed_list/main.rs"\n' >>"$sources/examples/Cargo.toml"
        examples+=(fixed_list)
    fi
    if ((${#examples[@]} > 0)); then
        "${build[@]}" -p quorate-examples "${examples[@]/#/--example=}" --features quorate-examples/tokio
        cp "${examples[@]/#/$home/build/debug/examples/}" "$programs"
    else
        "${build[@]}"
    fi
    # The program marks the folder as complete, so it is moved last.
    mv "$home/build/debug/quorate" "$programs"
fi
echo "$programs"

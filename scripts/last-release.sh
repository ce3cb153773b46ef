#!/usr/bin/env bash
# Runs the programs of the last release, unchanged, on today's crates: its tests of the public API and of the `quorate` binary, and the
# examples in its manual and in its API docs. Needs the git history.
#
#   scripts/last-release.sh [FILTER]
#
# A failure means that a program for that release behaves differently now. Repair the library. Excuse a test below only if it pins
# something that no program may rely on, or a wrong result.
set -euo pipefail
cd "$(dirname "$0")/.."
source scripts/releases.sh

# Each test has its reason in a comment above it.
excused=(
)

tree=$PWD/target/last-release/tree
sources=(src crates/{admin,sim,zookeeper}/src server/src)

rm -rf "$tree"
mkdir -p "$tree"
git archive "$last_release" | tar -x -m -C "$tree"

# The examples in the API docs would vanish with the release's sources, so they join those of its manual.
(cd "$tree" && grep -rlE --include='*.rs' '^ *//[/!] ```' "${sources[@]}") | while read -r file; do
    name=${file//[\/.]/_}
    sed -nE 's,^ *//[/!] ?,,p' "$tree/$file" | sed -n '/^```/,/^```/p' >"$tree/examples/$name.txt"
    printf '#[cfg(doctest)]\n#[doc = include_str!("%s.txt")]\nmod %s {}\n' "$name" "$name" >>"$tree/examples/lib.rs"
done

members=$(grep '^members = ' "$tree/Cargo.toml")
for part in "${sources[@]}" "${sources[@]/%src/Cargo.toml}" Cargo.lock .cargo; do
    rm -r "${tree:?}/$part"
    cp -Rp "$part" "$tree/$part"
done
sed "/^default-members/d; s|^members = .*|$members|" Cargo.toml >"$tree/Cargo.toml"

cd "$tree"
run=(cargo long-tests --target-dir ../build --no-fail-fast)
filters=("$@" "${excused[@]/#/--skip=}")
status=0
"${run[@]}" --test={library,simulation,mounted,program,'*_under_faults'} -- "${filters[@]}" || status=1
"${run[@]}" --doc -- "${filters[@]}" || status=1
exit $status

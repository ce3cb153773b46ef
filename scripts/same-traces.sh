#!/usr/bin/env bash
# Shows that a change of structure changes no behaviour: two commits must give each seed of the soak the same trace hash.
#
#   scripts/same-traces.sh OLD          compares the commit OLD with HEAD
#   scripts/same-traces.sh OLD NEW      compares two commits
#
# Prints one row for each mode, and exits with 1 if a seed differs. To find the first difference, run that seed with `--print` on
# both programs, which are in target/traces/COMMIT/. The hashes stay there too, so a second comparison with OLD runs only NEW.
#
#   QUORATE_SEEDS   how many seeds of each mode (300)
#   QUORATE_MODES   the modes (all; `remote` is the mode `safety` with remote clients)
set -euo pipefail
cd "$(dirname "$0")/.."

(($# == 1 || $# == 2)) || { echo "usage: $0 OLD [NEW]" >&2; exit 2; }
old=$(git rev-parse --verify "$1^{commit}")
new=$(git rev-parse --verify "${2:-HEAD}^{commit}")
seeds=${QUORATE_SEEDS:-300}
work=$PWD/target/traces

# build COMMIT: builds the soak of that commit, unless it exists.
build() {
    [[ ! -x $work/$1/soak ]] || return 0
    rm -rf "$work/tree"
    mkdir -p "$work/tree" "$work/$1"
    # With the times of an older commit, cargo would take the files for unchanged.
    git archive "$1" | tar --extract --touch --directory "$work/tree"
    (cd "$work/tree" && cargo build --release --quiet --locked --target-dir "$work/target" -p quorate-tools --bin soak)
    cp "$work/target/release/soak" "$work/$1/"
}

# record COMMIT MODE: writes each seed with its hash to a file, unless that exists.
record() {
    local file=$work/$1/$2-$seeds flags=(--mode "$2")
    [[ ! -e $file ]] || return 0
    [[ $2 != remote ]] || flags=(--remote)
    # A world that fails has a hash too.
    "$work/$1/soak" "${flags[@]}" --seeds "$seeds" --jobs "$(getconf _NPROCESSORS_ONLN)" --shrink 0 --verbose >"$file.log" 2>&1 || true
    sed -En 's/^seed ([0-9]+ [0-9a-f]{16}) .*/\1/p' "$file.log" | sort -n >"$file.new"
    (($(wc -l <"$file.new") == seeds && seeds > 0)) || { echo "the soak did not run all seeds; see $file.log" >&2; exit 2; }
    mv "$file.new" "$file"
}

build "$old"
build "$new"
listed=$("$work/$old/soak" --help | sed -En 's/^ +- ([a-z]+): .*/\1/p')
[[ -n $listed ]] || { echo "the soak's help lists no modes" >&2; exit 2; }
status=0
for mode in ${QUORATE_MODES:-$listed remote}; do
    record "$old" "$mode"
    record "$new" "$mode"
    mapfile -t differing < <(diff "$work"/{"$old","$new"}/"$mode-$seeds" | awk '$1 == ">" { print $2 }')
    if ((${#differing[@]} == 0)); then
        printf '%-12s%d seeds are equal\n' "$mode" "$seeds"
    else
        printf '%-12s%d of %d seeds DIFFER, first: %s\n' "$mode" "${#differing[@]}" "$seeds" "${differing[*]:0:5}"
        status=1
    fi
done
exit "$status"

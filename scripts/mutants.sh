#!/usr/bin/env bash
# Checks that the simulator finds each mutant: a patch in crates/sim/mutants/ that breaks one safety rule.
#
#   scripts/mutants.sh            runs all mutants
#   scripts/mutants.sh NAME…      runs only these
#   scripts/mutants.sh --apply    only checks that the patches apply; builds nothing
#
# internals/testing.md describes the patches, and how to add or repair one.
set -euo pipefail
cd "$(dirname "$0")/.."

# How many worlds each mutant may take. Any change of the simulator can alter what the seeds draw, so this is far more than they need.
budget=200

patches=crates/sim/mutants
work=target/mutants
soak=$work/target/debug/soak

fail() { echo "$1" >&2; exit 1; }

# header NAME KEY: prints the value of the line `KEY: value` in a patch.
header() { sed -n "s/^$2: //p" "$patches/$1.patch" | grep . || fail "$patches/$1.patch has no line \`$2: …\`"; }

# Copies the sources to the folder $1, and adds all mutants and their switch.
copy_with_mutants() {
    local file
    rm -rf "$1"
    mkdir -p "$1"
    git ls-files -z --cached --others --exclude-standard | tar -c --null -T - | tar -x -m -C "$1"
    for file in "$patches"/*.patch; do
        # With fuzz, a patch could land where it no longer breaks its rule.
        patch --silent --force --fuzz=0 --no-backup-if-mismatch -p1 -d "$1" <"$file" || fail "$file no longer applies; edit it to match the sources"
    done
    cat >>"$1/src/lib.rs" <<'END'
mod mutant {
    pub(crate) fn is_on(name: &str) -> bool {
        static CHOSEN: std::sync::OnceLock<String> = std::sync::OnceLock::new();
        CHOSEN.get_or_init(|| std::env::var("QUORATE_MUTANT").unwrap_or_default()) == name
    }
}
END
}

build() {
    local file
    copy_with_mutants $work/next
    # Files that are the same as in the last run keep their times, so cargo rebuilds only the crates that changed.
    (cd $work/next && find . -type f) | while read -r file; do
        ! cmp -s "$work/tree/$file" "$work/next/$file" || touch -r "$work/tree/$file" "$work/next/$file"
    done
    rm -rf $work/tree
    mv $work/next $work/tree
    # The flags are those of `need_tool` in .ci/steps.sh, so cargo reuses the dependencies that the tests have built.
    if [ -d target/debug ] && [ ! -d $work/target ]; then
        tar -c --format pax --exclude incremental --exclude examples --exclude '*quorate*' target/debug | tar -x -C $work
    fi
    (cd $work/tree && cargo optimised build --profile test --workspace --exclude=quorate{,-worlds} --all-features --locked \
        --bin soak --test mounted --target-dir ../target)
}

# run_soak MUTANT FLAG…: runs the soak with this mutant switched on, and writes its output to $work/log.
run_soak() { QUORATE_MUTANT=$1 $soak --shrink 0 --verbose "${@:2}" >$work/log 2>&1; }

if [[ ${1:-} == --apply ]]; then
    copy_with_mutants $work/applied
    rm -rf $work/applied
    exit
fi
(($# > 0)) || set -- $(basename -s .patch "$patches"/*.patch)
for name; do header "$name" mode >/dev/null && header "$name" 'found by' >/dev/null; done
build

missed=() used=
for name; do
    mode=$(header "$name" mode) check=$(header "$name" 'found by')
    for ((seed = 1; seed <= budget; seed++)); do
        run_soak "$name" --mode "$mode" --seed $seed --seeds 1 || true
        grep -q "^seed $seed " $work/log || fail "$(cat $work/log)"$'\n'"$name: the soak did not complete the world of seed $seed"
        ! grep -q "FAILED at [^ ]*: $check is violated" $work/log || break
    done
    if ((seed <= budget)); then
        printf '%-30s found by %s in world %d\n' "$name" "$check" $seed
        used+="$mode $seed"$'\n'
    else
        printf '%-30s NOT FOUND by %s in %d worlds\n' "$name" "$check" $budget
        missed+=("$name")
    fi
done
((${#missed[@]} == 0)) || fail "not found: ${missed[*]}"

# A failure proves something only if the same world passes without the mutant.
printf %s "$used" | sort -k 1,1 -k 2,2nr | awk '!seen[$1]++' | while read -r mode worlds; do
    run_soak none --mode "$mode" --seed 1 --seeds "$worlds" && [ "$(grep -c '^seed .*: ok$' $work/log)" = "$worlds" ] ||
        fail "$(cat $work/log)"$'\n'"without a mutant, the first $worlds worlds of the mode $mode do not all pass"
    echo "without a mutant, the first $worlds worlds of the mode $mode pass"
done
echo "all $# mutants were found"

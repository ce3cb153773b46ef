#!/usr/bin/env bash
# Breaks one rule of the core at a time, in a copy of the sources, and checks whether the simulation finds it.
#
#   scripts/mutants.sh --list         lists the mutants and the rule that each breaks
#   scripts/mutants.sh --stale        lists the patches whose context has changed; builds nothing
#   scripts/mutants.sh --refresh      gives stale patches their new context, if their changed lines still exist
#   scripts/mutants.sh --compile      lists the patches that do not compile; runs no world
#   scripts/mutants.sh                runs all of them
#   scripts/mutants.sh NAME…          runs only these
#
# A mutant is a patch in crates/sim/mutants/. Its first line names the rule that it breaks. More lines can precede the diff:
#
#   Touches: …       the invariants that depend on the rule
#   seed: 58         a seed that finds the mutant; the soak runs it first, and then the seeds from 1
#   found by: …      the check that fails
#   mode: liveness   runs in that mode of the soak
#   stress: KIND     runs in stress mode, without the seeds that draw another kind
#   directed: TEST   runs this test of crates/sim/src/world/directed_tests.rs instead of the soak
#   patience: 4      runs four times as long as the others
#
# Mutants that the soak does not find are in the folder unfound/, each with a line `why not found: …`. These reasons are not proved.
# "Masked" means that a second rule guards the same thing. Such mutants run only by name, as unfound/NAME.
#
# Prints one row for each mutant: name, the seed that found it, seconds, what found it. A patch that does not apply or compile is stale.
# Exits with 0 only if each mutant was found. The unchanged sources must pass, before and after.
#
#   CARGO_PROFILE_DEV_OPT_LEVEL   0 builds faster and simulates slower (1)
#   QUORATE_MUTANT_SEEDS     the largest number of seeds (1000)
#   QUORATE_MUTANT_MINUTES   the longest time, in minutes of real time (1.5)
#   QUORATE_BASELINE_SEEDS   how many seeds the unchanged sources must pass in each mode that is needed (100; 0 for none)
set -euo pipefail
cd "$(dirname "$0")/.."

root=$PWD
patches=crates/sim/mutants
work=$root/target/mutants
tree=$work/tree
seeds=${QUORATE_MUTANT_SEEDS:-1000}
minutes=${QUORATE_MUTANT_MINUTES:-1.5}
baseline=${QUORATE_BASELINE_SEEDS:-100}

names() { for file in "$patches"/*.patch; do basename "$file" .patch; done; }
names_with_unfound() { (cd "$patches" && find . -name '*.patch' | sed 's/^..//; s/.patch$//' | sort); }
files_of() { sed -n 's/^+++ b\///p' "$patches/$1.patch"; }

# apply NAME [FLAG…]: applies a patch without fuzz. With fuzz, a patch can land where it no longer breaks its rule.
apply() { patch --silent --force --fuzz=0 --no-backup-if-mismatch --reject-file=- -p1 "${@:2}" <"$patches/$1.patch"; }
applies() { apply "$@" --dry-run >/dev/null 2>&1; }

# refresh NAME: applies a patch with fuzz to copies of its files, and replaces its diff by the result.
refresh() {
    local copy=$work/refresh file
    rm -rf "$copy"
    for file in $(files_of "$1"); do
        mkdir -p "$copy/$(dirname "$file")"
        cp "$file" "$copy/$file" || return 1
    done
    apply "$1" --fuzz=2 -d "$copy" >/dev/null 2>&1 || return 1
    {
        sed '/^--- /,$d' "$patches/$1.patch"
        for file in $(files_of "$1"); do diff -u --label "a/$file" --label "b/$file" "$file" "$copy/$file" || true; done
    } >"$copy/new.patch"
    mv "$copy/new.patch" "$patches/$1.patch"
}

if [[ ${1:-} == --list ]]; then
    for name in $(names); do printf '%-32s %s\n' "$name" "$(head -n 1 "$patches/$name.patch")"; done
    exit 0
fi
if [[ ${1:-} == --stale || ${1:-} == --refresh ]]; then
    status=0
    for name in $(names_with_unfound); do
        if applies "$name"; then
            continue
        elif [[ $1 == --stale ]]; then
            echo "$name: stale; run scripts/mutants.sh --refresh"
            status=1
        elif refresh "$name"; then
            echo "$name: refreshed; read whether it still breaks its rule"
        else
            echo "$name: its lines have changed; edit the patch"
            status=1
        fi
    done
    exit "$status"
fi
if [[ ${1:-} == --compile ]]; then
    mapfile -t all < <(names_with_unfound)
elif (($# == 0)); then
    mapfile -t all < <(names)
else
    all=("$@")
fi
for name in "${all[@]}"; do
    [[ -f $patches/$name.patch ]] || { echo "there is no mutant $name; --list shows all names" >&2; exit 2; }
done

export CARGO_TARGET_DIR=$work/target CARGO_INCREMENTAL=1 CARGO_PROFILE_DEV_OPT_LEVEL=${CARGO_PROFILE_DEV_OPT_LEVEL:-1}
soak=$CARGO_TARGET_DIR/debug/soak
mkdir -p "$tree"
# A compiler that was killed during a mutant may leave objects of it, which a later build would use for the unchanged sources.
[[ ! -e $work/unfinished ]] || rm -rf "$CARGO_TARGET_DIR/debug/incremental"
touch "$work/unfinished"
fifo=$work/fifo.$$
mkfifo "$fifo"
trap 'rm -f "$fifo"' EXIT

# Restores the tracked files in the copy. Changed files get a new modification time; otherwise cargo would not rebuild them.
restore() {
    local file
    while IFS= read -r -d '' file; do
        [[ -f $file ]] || continue
        if ! cmp -s "$file" "$tree/$file"; then
            mkdir -p "$tree/$(dirname "$file")"
            cp "$file" "$tree/$file"
            touch "$tree/$file"
        fi
    done < <(if (($# > 0)); then printf '%s\0' "$@"; else git ls-files -z; fi)
}

build() { (cd "$tree" && cargo build --quiet -p quorate-tools --bin soak 2>"$work/build.log"); }

# header_of NAME KEY DEFAULT: prints the value of a `KEY: value` line before the diff of a patch.
header_of() {
    local value
    value=$(sed -n "/^--- /q; s/^$2: //p" "$patches/$1.patch")
    echo "${value:-$3}"
}

# steer TEST: runs the directed worlds whose names begin with TEST. Sets `tried`, `found` (empty if they pass) and `took`.
steer() {
    local began=$EPOCHREALTIME log=$work/directed.log
    tried=- found=
    if ! (cd "$tree" && cargo test --quiet -p quorate-sim --all-features --lib "directed_tests::$1" >"$log" 2>&1); then
        found=$(sed -n 's/^seed [0-9]* fails at [^ ]*: //p' "$log" | head -n 1)
        [[ -n $found ]] || { cat "$log" >&2; exit 1; }
    fi
    took=$(awk "BEGIN { printf \"%.1f\", $EPOCHREALTIME - $began }")
}

# Prints the flags of the soak for a mutant.
flags_of() {
    local stress
    stress=$(header_of "$1" stress '')
    if [[ -n $stress ]]; then echo "--stress $stress"; else echo "--mode $(header_of "$1" mode safety)"; fi
}

# hunt FLAGS SEEDS MINUTES [FIRST]: runs seeds until one fails. Sets `tried`, `found` (empty if none) and `took`.
hunt() {
    local flags most=$2 limit=$3 first=${4:-1} line began=$EPOCHREALTIME pid
    read -ra flags <<<"$1"
    tried=0 found=
    # The program checks the time only between seeds; `timeout` ends a seed that never ends.
    timeout "$(awk "BEGIN { print int($limit * 60) + 60 }")" \
        "$soak" "${flags[@]}" --seed "$first" --seeds "$most" --minutes "$limit" --jobs 1 --shrink 0 --verbose \
        --out "$work/soak" >"$fifo" 2>&1 &
    pid=$!
    while IFS= read -r line; do
        case $line in
        'seed '*)
            read -r _ tried _ <<<"$line"
            if [[ $line == *': FAILED '* ]]; then
                found=${line##*': FAILED '}
                kill "$pid" 2>/dev/null || true
                break
            fi
            ;;
        'none of these seeds draws '*)
            # Each new kind of stress changes which kind a seed draws.
            wait "$pid" || true
            took=0
            return
            ;;
        *' panicked at '*)
            tried="after $tried"
            found="a panic: ${line##*panicked at }"
            kill "$pid" 2>/dev/null || true
            break
            ;;
        esac
    done <"$fifo"
    local status=0
    wait "$pid" 2>/dev/null || status=$?
    took=$(awk "BEGIN { printf \"%.1f\", $EPOCHREALTIME - $began }")
    [[ -z $found ]] || return 0
    case $status in
    0) ;;
    2) echo "the soak refuses the flags $1" >&2; exit 2 ;;
    124) found="a seed that never ends" ;;
    *) found="the program exited with status $status" ;;
    esac
}

row() { printf '| %-32s | %5s | %7s | %s |\n' "$1" "$2" "$3" "$(tr '|' '/' <<<"$4" | cut -c 1-150)"; }

# Checks that the unchanged sources pass. Otherwise a failure would not show that a mutant was found.
unbroken() {
    local flags
    build || { cat "$work/build.log" >&2; exit 1; }
    while read -r flags; do
        # One seed in 49 draws a given kind of stress.
        if [[ $flags == --stress* ]]; then hunt "$flags" "$((baseline * 10))" 10; else hunt "$flags" "$baseline" 10; fi
        if [[ -n $found ]]; then
            echo "the unchanged sources fail with $flags, seed $tried: $found" >&2
            exit 1
        fi
        [[ $tried != 0 ]] || { echo "no world has run with $flags; raise QUORATE_BASELINE_SEEDS" >&2; exit 2; }
        row "(none, ${flags#* })" "$tried" "$took" "passes"
    done < <({ echo '--mode safety'; for name in "${all[@]}"; do flags_of "$name"; done; } | sort -u)
    for name in "${all[@]}"; do
        directed=$(header_of "$name" directed '')
        [[ -z $directed ]] || steer "$directed"
        [[ -z $found ]] || { echo "the unchanged sources fail in $directed: $found" >&2; exit 1; }
        known=$(header_of "$name" seed '')
        [[ -z $known ]] || hunt "$(flags_of "$name")" 1 10 "$known"
        [[ -z $found ]] || { echo "the unchanged sources fail with the seed of $name, $known: $found" >&2; exit 1; }
    done
}

check() { (cd "$tree" && cargo check --quiet --locked -p quorate-tools --bin soak 2>"$work/build.log"); }

# compile NAME…: adds the patches that do not compile to `stale`. One check covers all patches that apply together. If it fails,
# each half of them is checked.
compile() {
    local name together=() later=() touched=() status=0
    for name in "$@"; do
        if applies "$name" -d "$tree"; then
            apply "$name" -d "$tree"
            together+=("$name")
            mapfile -t -O "${#touched[@]}" touched < <(files_of "$name")
        elif ((${#together[@]} > 0)); then
            later+=("$name")
        else
            echo "$name: stale; run scripts/mutants.sh --refresh"
            stale+=("$name")
        fi
    done
    ((${#together[@]} > 0)) || return 0
    check || status=$?
    restore "${touched[@]}"
    if ((status != 0 && ${#together[@]} == 1)); then
        echo "${together[0]}: does not compile: $(grep -m 1 '^error' "$work/build.log")"
        stale+=("${together[0]}")
    elif ((status != 0)); then
        compile "${together[@]:0:${#together[@]}/2}"
        compile "${together[@]:${#together[@]}/2}"
    fi
    compile "${later[@]}"
}

restore
missed=0 stale=()
if [[ ${1:-} == --compile ]]; then
    check || { cat "$work/build.log" >&2; exit 1; }
    compile "${all[@]}"
    rm "$work/unfinished"
    echo "${#all[@]} mutants, ${#stale[@]} stale"
    exit $((${#stale[@]} > 0))
fi
((baseline == 0)) || unbroken

for name in "${all[@]}"; do
    mapfile -t touched < <(files_of "$name")
    if ! apply "$name" -d "$tree" >"$work/patch.log" 2>&1; then
        row "$name" - - "STALE, does not apply: $(head -n 1 "$work/patch.log")"
        stale+=("$name")
    else
        (cd "$tree" && touch "${touched[@]}")
        if ! build; then
            row "$name" - - "STALE, does not compile: $(grep -m 1 '^error' "$work/build.log")"
            stale+=("$name")
        else
            patience=$(header_of "$name" patience 1)
            known=$(header_of "$name" seed '')
            directed=$(header_of "$name" directed '')
            found=
            [[ -z $directed ]] || steer "$directed"
            [[ -z $known ]] || hunt "$(flags_of "$name")" 1 "$minutes" "$known"
            [[ -n $found$directed ]] || hunt "$(flags_of "$name")" "$((seeds * patience))" "$(awk "BEGIN { print $minutes * $patience }")"
            if [[ -n $found ]]; then
                row "$name" "$tried" "$took" "$found"
            else
                row "$name" "$tried" "$took" "NOT FOUND"
                missed=$((missed + 1))
            fi
        fi
    fi
    restore "${touched[@]}"
done
# Once more, in case anything of a mutant is left.
((baseline == 0)) || unbroken
rm "$work/unfinished"
echo "${#all[@]} mutants, $missed not found, ${#stale[@]} stale${stale[*]:+: ${stale[*]}}"
((missed == 0 && ${#stale[@]} == 0))

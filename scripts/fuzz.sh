#!/usr/bin/env bash
# Builds the fuzz targets with libFuzzer and coverage, and runs them side by side. Needs a stable Rust toolchain and a C++ compiler.
#
#   scripts/fuzz.sh SECONDS [TARGET…]        the targets are the files in fuzz/fuzz_targets; by default all
#
# A target starts from its valid inputs and from fuzz/corpus/TARGET, to which it adds. An input that fails is saved in
# fuzz/artifacts/TARGET; to repeat the failure, pass it to the program that the log names. Exits with 0 if no target finds anything.
#
#   CARGO_PROFILE_FUZZ_OPT_LEVEL   1 builds faster and runs slower (2)
#   QUORATE_FUZZ_BUILD             0 runs the programs of the last build (1)
set -euo pipefail
cd "$(dirname "$0")/../fuzz"

[[ ${1:-} =~ ^[1-9][0-9]*$ ]] || { echo "usage: scripts/fuzz.sh SECONDS [TARGET…]" >&2; exit 2; }
seconds=$1
shift
(($# > 0)) || set -- $(basename -s .rs fuzz_targets/*.rs)

# With an explicit --target, the flags do not apply to build scripts.
host=$(rustc -vV | sed -n 's/^host: //p')
coverage=(level=4 inline-8bit-counters pc-table trace-compares)
if [[ ${QUORATE_FUZZ_BUILD:-1} != 0 ]]; then
    RUSTFLAGS="-Cpasses=sancov-module ${coverage[*]/#/-Cllvm-args=-sanitizer-coverage-}" \
        cargo build --profile fuzz --target "$host" --features libfuzzer "${@/#/--bin=}"
fi

# The targets write and sync files for each input.
[[ -d /dev/shm ]] && export TMPDIR=/dev/shm
TMPDIR=$(mktemp -d)
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT

# Each target limits the processor time and the memory of an input itself, after it. These options end an input that never ends.
fuzz() {
    local program=../outer/target/$host/fuzz/$1 log=artifacts/$1/log TIMEFORMAT='%0U s user, %0S s system'
    mkdir -p "corpus/$1" "artifacts/$1"
    if { time QUORATE_CORPUS=corpus/$1 "$program" "corpus/$1" -artifact_prefix="artifacts/$1/" -max_total_time="$seconds" \
        -max_len=16384 -timeout=120 -rss_limit_mb=1024 -print_final_stats=1; } >"$log" 2>&1; then
        echo "$1: no finding in $(sed -n 's/^stat::number_of_executed_units: *//p' "$log") inputs; $(tail -n 1 "$log")"
    else
        echo "$1: FAILED; the program is ${program#../}, and its log is fuzz/$log"
        grep -A 2 -E 'panicked at|ERROR: libFuzzer|Test unit written' "$log"
        return 1
    fi
}

runs=()
for name in "$@"; do
    fuzz "$name" &
    runs+=($!)
done
status=0
for run in "${runs[@]}"; do wait "$run" || status=1; done
exit $status

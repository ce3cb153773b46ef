# Stages that search for bugs in the simulator.

# soak PROGRAM PERCENT [FLAG…]: runs random worlds of each kind. PERCENT scales their number, which is rounded up. The flags are for the first kind.
soak() {
    local run=("$1" --jobs 2 --minutes 3) percent=$2 fresh
    share() { echo $((($1 * percent + 99) / 100)); }
    step "${run[@]}" --seed 1 --seeds $(share 20) "${@:3}"
    step "${run[@]}" --mode liveness --seed 1 --seeds $(share 3)
    step "${run[@]}" --mode stress --seed 1 --seeds $(share 10)
    step "${run[@]}" --remote --seed 1 --seeds $(share 5)
    step "${run[@]}" --mode replicas --seed 2000000 --seeds $(share 10)
    step "${run[@]}" --mode replicas --seed 1 --seeds $(share 1) --twice
    step "${run[@]}" --mode replicas --remote --seed 1 --seeds $(share 8)
    step "${run[@]}" --mode replicas --remote --seed 1 --seeds $(share 1) --twice
    step "${run[@]}" --mode operations --seed 1 --seeds $(share 8)
    step "${run[@]}" --mode operations --seed 1 --seeds $(share 1) --twice
    step "${run[@]}" --mode machines --seed 1 --seeds $(share 8)
    step "${run[@]}" --mode machines --seed 4 --seeds $(share 1) --twice
    step "${run[@]}" --mode consensus --seed 1 --seeds $(share 8)
    step "${run[@]}" --mode links --seed 1 --seeds $(share 8)
    step "${run[@]}" --mode networks --seed 1 --seeds $(share 8)
    step "${run[@]}" --mode files --seed 1 --seeds $(share 8)
    # These seeds change with every commit.
    fresh=$((16#$(git rev-parse --short=8 HEAD 2>/dev/null || date +%s)))
    step "${run[@]}" --seed "$fresh" --seeds $(share 10) --twice
    step "${run[@]}" --mode liveness --seed "$fresh" --seeds $(share 2)
}

# a few random worlds of each mode
stage_worlds() {
    need_tool soak
    soak target/debug/soak 20
}

# some hundred random worlds
stage_soak() {
    need_tool soak
    need_python
    soak target/debug/soak 500
    deployment_tests fresh_worlds
}

# four times as many worlds, which must reach every point of coverage; the crash sweep
stage_long_soak() {
    step cargo build --release -p quorate-tools --locked --bin soak --bin crash_sweep
    step target/release/crash_sweep
    soak target/release/soak 2000 --all-points
    step target/release/soak --fresh --minutes 20 --at-least 100
}

# the simulator finds each mutant within a fixed number of worlds
stage_mutants() {
    step scripts/mutants.sh
}

# the exhaustive searches that take too long for the tests; the chaos finds every planted bug
stage_searches() {
    long_tests --test long_searches --test all_bugs
}

# some thousand schedules of the adversarial scheduler, with seeds that change with every commit
stage_schedules() {
    need_tool schedules
    step target/debug/schedules search $((16#$(git rev-parse --short=8 HEAD 2>/dev/null || date +%s))) 10000
}

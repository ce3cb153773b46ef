# Stages that run the tests and the examples, also on other toolchains and targets.

# the test command of the README
stage_test() {
    step cargo test --features http --locked
}

# the quicker part of `long_tests`: the library under faults, the other crates, the binary, and the manual's programs
stage_optimised_tests() {
    # These search many seeds or states each. Together they take longer than all other tests in the simulator.
    local searches=(chaos:: model:: swarm:: hosts::{machines,random_worlds,slow_links,work}::)
    long_tests --test simulation -- "${searches[@]/#/--skip=}"
    long_tests --exclude quorate-sim --lib --test mounted --test program --test releases_optimised
    long_tests --doc
}

# all tests that the stage `test` leaves out, with an optimised library and simulator
stage_long_tests() {
    long_tests
}

# the examples that end by themselves, and that no test runs; each fails if its claims are wrong
stage_examples() {
    need_programs
    step scripts/examples.sh
}

# the examples on QUIC and redb: both conformance suites, and real processes
stage_quic_redb() {
    local package=(--manifest-path examples/quic_redb/Cargo.toml --target-dir target/quic-redb --locked)
    with_clippy cargo test "${package[@]}"
    with_clippy cargo run "${package[@]}"
}

# the example in turmoil: each seed repeats its history, through a partition and a crash
stage_turmoil() {
    with_clippy cargo run --manifest-path examples/in_turmoil/Cargo.toml --target-dir target/turmoil --locked
}

# all fuzz targets build, and their seeds get past the checksums
stage_fuzz() {
    need_debian_program c++ g++
    command -v c++ >/dev/null || { skip 'the fuzz targets (need a C++ compiler)'; return; }
    local package=(--manifest-path fuzz/Cargo.toml --features libfuzzer --locked)
    with_clippy cargo build "${package[@]}"
    with_clippy cargo test "${package[@]}" --lib
}

# the library's tests pass with the oldest tokio, hyper, serde and so on that it allows
stage_oldest_crates() {
    step scripts/oldest-crates.sh
}

# three peers as WebAssembly; a check for macOS; the library's unit tests for Windows, under Wine
stage_targets() {
    has node || need_conda_program node nodejs 26
    need_debian_program ip iproute2
    need_debian_program /usr/lib/wine/wine64 wine64
    need_debian_program wine wine
    need_debian_program x86_64-w64-mingw32-gcc gcc-mingw-w64-x86-64-win32
    for target in wasm macos windows; do
        may_skip "the target $target (see scripts/targets.sh)" scripts/targets.sh $target
    done
}

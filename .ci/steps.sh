# What the stages share: running a command, noting a skip, and building the project's own programs.

step() { printf '\n== %s ==\n' "$*"; "$@"; }

skipped=()
skip() { printf '\n== SKIPPED: %s ==\n' "$1"; skipped+=("$1"); }

# may_skip REASON COMMAND…: runs a command that exits with 77 if this machine lacks something.
may_skip() {
    local status=0
    step "${@:2}" || status=$?
    [ $status != 77 ] || { skip "$1"; return; }
    return $status
}

# deployment_tests NAME [OPTION…]: runs tests/deployments/test_NAME.py, and notes the name of each skipped test, with the reason.
deployment_tests() {
    local output status=0 test
    output=$(mktemp)
    step .ci/pytest "tests/deployments/test_$1.py" "${@:2}" | tee "$output" || status=$?
    while read -r test; do
        skip "$test"
    done < <(sed -nE 's/^SKIPPED [^ ]*(test_[a-z_]*\.py[^[ ]*).* - (Skipped: )?(.*)/\1 (\3)/p' "$output" | sort -u)
    rm "$output"
    [ $status = 77 ] || return $status
}

long_tests() { step cargo long-tests --locked "$@"; }

# Builds target/debug/quorate and target/debug/examples/. After the stage `long_tests`, nothing is left to build.
need_programs() { long_tests --no-run --quiet; }

# Builds target/debug/NAME from tests/tools or tests/protocol. With a test, cargo chooses the features of the tests, and so reuses their libraries.
need_tool() {
    step cargo optimised build --profile test --workspace --exclude=quorate{,-worlds} --all-features --locked --bin "$1" --test mounted
}

# Runs a command in which clippy compiles the package, with warnings denied. `cargo clippy` would compile all dependencies once more.
with_clippy() { need_rust_components; step env RUSTC_WORKSPACE_WRAPPER=clippy-driver CLIPPY_ARGS=-Dwarnings "$@"; }

has() { PATH=$PATH:/usr/sbin:/sbin type "$@" >/dev/null 2>&1; }

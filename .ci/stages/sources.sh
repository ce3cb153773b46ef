# Stages that read the sources, and run none of them.

# rustfmt, also on the outer workspace and on the examples with their own
stage_format() {
    need_rust_components
    step cargo fmt --all -- --check
    step cargo fmt --manifest-path outer/Cargo.toml --all -- --check
    local package
    for package in examples/in_turmoil examples/quic_redb; do
        step cargo fmt --manifest-path "$package/Cargo.toml" -- --check
    done
}

# the patch of each mutant still applies
stage_mutants_apply() {
    step scripts/mutants.sh --apply
}

# ruff and mypy, on the Python files that ruff.toml does not exclude
stage_python() {
    has_python || { skip 'ruff and mypy (need python3 with pip and venv)'; return; }
    need_python
    step "$python" -m ruff check --no-cache
    local mypy=("$python" -m mypy --cache-dir target/mypy --follow-imports silent --ignore-missing-imports) files
    files=$("$python" -m ruff check --show-files | sed "s|^$(pwd -P)/||" | grep '\.py$')
    # Tests need no annotations, but their harness does.
    local tests='^tests/deployments/(test|kazoo)_'
    step "${mypy[@]}" $(grep -E "$tests" <<<"$files")
    step "${mypy[@]}" --disallow-untyped-defs $(grep -vE "$tests" <<<"$files")
}

# licences, bans and sources (deny.toml); no async runtime in the default features
stage_dependencies() {
    need_prebuilt_cargo_program cargo-deny 0.19.0
    step cargo deny --workspace --all-features --locked check --hide-inclusion-graph bans licenses sources
    local features tree
    for features in "" --no-default-features; do
        tree=$(cargo tree -p quorate -e normal --locked $features)
        if grep -E '\b(tokio|async-std|smol|async-executor|mio) v' <<<"$tree"; then
            echo "an async runtime is in the dependency tree (cargo tree $features)" >&2
            exit 1
        fi
    done
    tree=$(cargo tree -p quorate -e normal --locked --features http-no-provider)
    if grep -E '\b(ring|aws-lc-rs) v' <<<"$tree"; then
        echo "the feature http-no-provider turns on a crypto provider" >&2
        exit 1
    fi
}

# no dependency has an advisory of RustSec, except those that deny.toml explains
stage_advisories() {
    need_prebuilt_cargo_program cargo-deny 0.19.0
    step timeout 120 cargo deny fetch db || { skip "RustSec's advisories (their database cannot be downloaded)"; return; }
    step cargo deny --workspace --all-features --locked check --disable-fetch --hide-inclusion-graph advisories
}

# clippy, with warnings denied
stage_clippy() {
    need_rust_components
    step cargo clippy --workspace --all-targets --test long_searches --test all_bugs --all-features --locked -- -D warnings
}

# clippy with fewer features: finds code that is compiled without the feature that uses it
stage_features() {
    need_rust_components
    step cargo clippy -p quorate --lib --locked -- -D warnings
    step cargo clippy -p quorate --lib --features http-no-provider --locked -- -D warnings
    step cargo clippy -p quorate --tests --features tokio --locked -- -D warnings
    step cargo clippy -p quorate-zookeeper --lib --locked -- -D warnings
}

# rustdoc, with warnings denied
stage_docs() {
    step env RUSTDOCFLAGS="-D warnings" cargo doc --workspace --all-features --no-deps --locked
}

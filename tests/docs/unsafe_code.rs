//! The claims of SECURITY.md about unsafe code.

use std::process::Command;

use crate::repository::{files, read, root};

const OVERRIDES: &str = "crates/sim-libc/src/overrides.rs";

/// Returns the packages that a program links if it depends on `package` with these flags.
fn dependencies(package: &str, flags: &[&str]) -> String {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.current_dir(root()).args([
        "tree",
        "--locked",
        "--edges",
        "no-dev",
        "--prefix",
        "none",
        "--package",
        package,
    ]);
    let output = cargo.args(flags).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn only_the_feature_simulate_links_the_overrides_of_libc() {
    let links = |package, flags| dependencies(package, flags).contains("quorate-sim-libc");
    for package in ["quorate", "quorate-admin", "quorate-server", "quorate-tonic", "quorate-zookeeper"] {
        assert!(!links(package, &["--all-features"]), "{package}");
    }
    assert!(!links("quorate-sim", &["--features", "axum"]));
    assert!(links("quorate-sim", &["--features", "simulate"]));
}

#[test]
fn only_the_overrides_have_unsafe_code_and_they_have_no_assembly() {
    let has_unsafe = |file: &String| {
        let patterns = ["{", "fn ", "impl", "extern", "trait"].map(|rest| ["unsafe", rest].join(" "));
        read(file).lines().any(|line| patterns.iter().any(|pattern| line.contains(pattern)))
    };
    assert_eq!(Vec::from_iter(files(&["rs"]).into_iter().filter(has_unsafe)), [OVERRIDES]);
    assert!(!read(OVERRIDES).contains("asm!"));
}

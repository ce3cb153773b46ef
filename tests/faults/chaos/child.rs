//! Captures the report of a test that fails.

use std::process::Command;

/// Returns what a failing test prints. For that, the calling test runs again in a child process, where this calls `test`.
pub(super) fn report_of(variant: &str, test: impl FnOnce()) -> Option<String> {
    if let Ok(wanted) = std::env::var("QUORATE_VARIANT") {
        if wanted == variant {
            test();
        }
        return None;
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args([std::thread::current().name().unwrap(), "--exact", "--nocapture"]);
    let output = child.env("QUORATE_VARIANT", variant).env("RUST_BACKTRACE", "0").output().unwrap();
    assert!(!output.status.success(), "{variant}: the test has passed");
    Some(String::from_utf8(output.stderr).unwrap())
}

//! Fails the tests if a host calls `std::process::exit`. With the code 0, that call would end all tests as if they had passed.
//!
//! The call cannot be caught. But on Linux it drops the thread-local values of its thread, which otherwise never happens in a host.

use std::cell::Cell;
use std::io::{Write as _, stderr};
use std::sync::Arc;

thread_local! {
    static RUNNING: Running = const { Running(Cell::new(None)) };
}

/// The name of the host whose code runs on this thread.
struct Running(Cell<Option<Arc<str>>>);

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(host) = self.0.take() {
            // The test harness would capture the output of `eprintln!`, and never print it.
            drop(writeln!(
                stderr(),
                "{host} has called `std::process::exit`. In a world, return from its `main` instead."
            ));
            std::process::abort();
        }
    }
}

/// Blames a host for any exit, until it is dropped.
pub(super) struct ExitGuard(Option<Arc<str>>);

impl ExitGuard {
    pub(super) fn new(host: Arc<str>) -> Self {
        Self(RUNNING.with(|running| running.0.replace(Some(host))))
    }
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        RUNNING.with(|running| running.0.set(self.0.take()));
    }
}

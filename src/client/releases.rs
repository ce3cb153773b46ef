use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Counts the deletions of dropped nodes that are not answered yet. They bypass the window of calls, but direct reads must not
/// overtake them for long.
#[derive(Clone, Debug, Default)]
pub(super) struct Releases(Arc<AtomicUsize>);

/// A deletion that counts until this is dropped.
#[derive(Debug)]
pub(super) struct PendingRelease(Releases);

impl Releases {
    pub(super) fn begin(&self) -> PendingRelease {
        self.0.fetch_add(1, Ordering::AcqRel);
        PendingRelease(self.clone())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.load(Ordering::Acquire) == 0
    }
}

impl Drop for PendingRelease {
    fn drop(&mut self) {
        self.0.0.fetch_sub(1, Ordering::AcqRel);
    }
}

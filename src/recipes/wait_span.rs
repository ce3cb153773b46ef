//! Shows in a trace that a request is waiting for a lock.

use tracing::Span;

use crate::client::Client;
use crate::types::{Time, ZnodePath};

/// The span of one wait. Dropping it logs the duration, because most subscribers do not print a span without events.
pub(super) struct WaitSpan<'a> {
    client: &'a Client,
    began: Time,
    span: Span,
}

impl<'a> WaitSpan<'a> {
    pub(super) fn begin(client: &'a Client, path: &ZnodePath) -> Self {
        Self {
            client,
            began: client.clock().now().time,
            span: tracing::debug_span!("lock_wait", path = path.as_str()),
        }
    }
}

impl Drop for WaitSpan<'_> {
    fn drop(&mut self) {
        let _entered = self.span.enter();
        tracing::debug!(waited = ?self.client.clock().now().time.since(self.began), "waited for a lock");
    }
}

//! Calls that several recipes build from those of the client.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::select;

use super::context::Context;
use crate::client::{Client, ClientError, Multi, ParentKind};
use crate::types::{Acl, Condition, ExpectedVersion, Stat, Time, ZnodePath};

/// How long a recipe waits for a missing chroot before it retries anyway. An ACL can hide the creation from the watch.
const RETRY_DELAY: Duration = Duration::from_secs(10);

impl Multi {
    /// Checks that the node has at most `count` children, or does not exist.
    pub(super) fn check_children(self, path: &ZnodePath, count: u32) -> Self {
        self.check(path, ExpectedVersion::Any).with_condition(Condition::AtMostChildren(count))
    }
}

impl Client {
    /// Returns the error once the servers miss the client's timeout. For a wait that sends no request of its own.
    pub(super) async fn timed_out(&self) -> ClientError {
        let Some(timeout) = self.timeout() else { return std::future::pending().await };
        loop {
            self.clock().sleep(timeout / 2).await;
            if let Err(error @ ClientError::TimedOut) = self.sync().await {
                return error;
            }
        }
    }

    /// Returns whether the session certainly lives.
    pub(crate) fn has_lease(&self) -> bool {
        self.valid_until().is_some_and(|until| self.clock().now().time < until)
    }

    /// Returns whether the session is being closed, or has ended. It never has a lease again.
    pub(crate) fn is_closing(&self) -> bool {
        self.valid_until() == Some(Time::ZERO)
    }

    /// Waits until the session has ended, and returns the error of its calls.
    pub(super) async fn ended(&self) -> ClientError {
        let mut states = self.states();
        while states.next().await.is_some() {}
        self.final_error()
    }

    /// Returns why the driver has dropped a task that was still wanted.
    pub(super) fn final_error(&self) -> ClientError {
        self.ending()().unwrap_or(ClientError::Stopped)
    }

    /// Returns a client for nodes that all users share: their ACL is open, and their parents are containers.
    pub(super) fn for_shared_nodes(&self) -> Self {
        self.with_default_acl(Acl::open()).with_parent_kind(ParentKind::Containers)
    }

    /// Replaces the data of the node that had `stat`, unless it has changed since. Fails with [`BadVersion`](crate::ErrorCode::BadVersion) if it
    /// has other data, and with [`NoNode`](crate::ErrorCode::NoNode) if it was deleted, even if another node has taken its path.
    pub(super) async fn compare_and_set(
        &self,
        path: &ZnodePath,
        stat: &Stat,
        data: impl AsRef<[u8]>,
    ) -> Result<(), ClientError> {
        self.set(path, data).version(stat.version).if_created_at(stat.czxid).await.map(drop)
    }

    /// Waits a while for somebody to create the chroot, if it is missing. Call this before you retry a create that failed with
    /// `NoNode`. Errors are left for that retry to report.
    pub(super) async fn wait_for_chroot(&self) {
        let Some(chroot) = self.chroot() else { return };
        let Ok(root) = self.exists("/").watch().await else { return };
        if root.value.is_some() {
            return;
        }
        if !Context::of(self).has_reported_chroot.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                "a call is waiting, because the client's chroot {:?} does not exist; create that znode, or correct the path in the \
                 connection string",
                chroot.as_str()
            );
        }
        select(root.watch, self.clock().sleep(RETRY_DELAY)).await;
    }
}

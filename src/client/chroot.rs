//! What a remote client knows about its chroot. Its connections translate the paths.

use std::sync::OnceLock;

use super::Client;
use crate::types::ZnodePath;

#[derive(Default)]
pub(super) struct Chroot {
    path: OnceLock<ZnodePath>,
}

impl Client {
    /// Records the chroot of this client's connections.
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) fn set_chroot(&self, root: &ZnodePath) {
        if !root.is_root() {
            self.handle.chroot.path.get_or_init(|| root.clone());
        }
    }

    pub(super) fn chroot(&self) -> Option<&ZnodePath> {
        self.handle.chroot.path.get()
    }
}

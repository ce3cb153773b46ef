use crate::tree::TreeLimits;

/// The limits that depend on a client's connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SizeLimits {
    pub(crate) data_len: usize,
    /// The bytes of an encoded request, and the operations, paths and ACL entries in it. Only a remote connection limits these.
    pub(crate) remote: Option<(usize, usize)>,
}

impl Default for SizeLimits {
    fn default() -> Self {
        Self { data_len: TreeLimits::default().data_len, remote: None }
    }
}

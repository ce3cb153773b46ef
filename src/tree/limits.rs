use std::time::Duration;

/// The size limit for a batch of paths, in bytes. No further path is added once the batch reaches this size.
pub(super) const LISTED_LEN: usize = 1 << 16;

/// The nodes in which servers keep the members of their ensemble. They grow with it, whatever limit the host's own data has.
const MEMBERSHIP_NODES: [&str; 4] =
    ["/zookeeper/config", "/zookeeper/config/next", "/zookeeper/config/notes", "/zookeeper/replicas"];

/// The size that the data of those nodes may always have, in bytes.
const MEMBERSHIP_DATA_LEN: usize = 64 << 10;

/// Limits of a tree. Use the same values on all servers, except for `lookup_seed`. The limits do not affect how transactions
/// are applied, but with different limits one server refuses a request that another accepts.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TreeLimits {
    /// The largest size of a node's data, and of all data in a multi together, in bytes. The nodes below `/zookeeper` that hold
    /// the members of the ensemble may always have 64 KiB.
    pub data_len: usize,
    /// The largest number of operations in a multi.
    pub multi_ops: usize,
    /// The largest cost of one write or of one [`Read::Multi`](crate::types::Read::Multi), in units of work. More
    /// expensive requests are refused with [`TooExpensive`](crate::ErrorCode::TooExpensive), so that no request keeps a server
    /// busy for long. An operation of a write costs five units, plus two for each element of its path. Each node that a
    /// recursive delete removes is charged in the same way. Long paths cost more. In a multi, each recursive delete
    /// after the first also costs units for scanning all outstanding changes: those of the multi itself and those of
    /// other writes. So a busy leader accepts fewer recursive deletes in one multi. A read costs about one unit for
    /// each node that it visits. The limit also applies to listing a session's ephemerals.
    ///
    /// The default is one unit for each byte of ZooKeeper's largest request. An operation has more bytes than units, unless
    /// its path has more than 50 elements or an ACL is very long. Any other multi that ZooKeeper accepts fits.
    pub request_work: u64,
    /// The largest number of reads in a [`Read::Multi`](crate::types::Read::Multi).
    pub multi_reads: usize,
    /// The largest size of all results of a [`Read::Multi`](crate::types::Read::Multi) together, in bytes. The size is
    /// the length of all data, names, paths and ACL entries, plus 16 bytes for each item of a list. Without this limit,
    /// a small request could demand an answer of many gigabytes. Single reads are not limited.
    pub multi_read_bytes: usize,
    /// The largest number of entries in an ACL.
    pub acl_entries: usize,
    /// The grace period for an empty container: how long it stays after its last child was deleted.
    pub container_grace: Duration,
    /// Whether hard quotas refuse writes. If not, violations are only counted, as for soft quotas.
    pub enforce_quota: bool,
    /// Seeds the hash tables of names and quotas. Keep it secret: a client that knows it can choose names that collide.
    /// It has no effect on results, so servers may use different seeds.
    pub lookup_seed: u64,
}

impl TreeLimits {
    /// Returns whether a request may have `len` bytes of data, the last of which are for the node at `path`.
    pub(super) fn allows_data(&self, path: &str, len: usize) -> bool {
        len <= self.data_len || len <= MEMBERSHIP_DATA_LEN && MEMBERSHIP_NODES.contains(&path)
    }
}

impl Default for TreeLimits {
    /// Returns the default limits: 1 MiB of data, as in ZooKeeper, and enforced hard quotas.
    fn default() -> Self {
        Self {
            data_len: 1 << 20,
            multi_ops: 1 << 16,
            request_work: 1 << 20,
            multi_reads: 1 << 14,
            // This equals the largest `data_len` that a server can be configured with. So a `Multi` can always read the data of
            // at least one node.
            multi_read_bytes: 4 << 20,
            acl_entries: 1 << 10,
            container_grace: Duration::from_secs(60),
            enforce_quota: true,
            lookup_seed: 0,
        }
    }
}

use std::fmt;

use crate::record::DEFAULT_MAX_FRAME;
use crate::words::WordSet;

/// The options of a [`ClientConnection`](super::ClientConnection).
#[derive(Clone, PartialEq, Eq)]
pub struct ConnectionOptions {
    /// The largest frame that is accepted, in bytes; ZooKeeper's `jute.maxbuffer`.
    pub max_frame: usize,
    /// How many requests may be outstanding before no more are read. Keep it below the node's limit for one client
    /// ([`Limits::requests_per_client`](quorate::peer::Limits::requests_per_client)), or the node disconnects busy clients as overloaded.
    /// `serve` lowers this value if necessary.
    pub outstanding: usize,
    /// How many bytes of requests may be outstanding before no more are read. A single request may exceed this limit.
    /// The limit applies to the size of the decoded requests in memory. For a multi of small operations, that size is
    /// several times the length on the wire.
    pub outstanding_len: usize,
    /// How many bytes of output may be unsent before no more requests are read or processed. Requests that the node has already received
    /// are still answered.
    pub unsent_len: usize,
    /// Whether clients may create TTL znodes; ZooKeeper's `extendedTypesEnabled`.
    pub extended_types: bool,
    /// Whether clients may change the members of the ensemble; ZooKeeper's `reconfigEnabled`. A client also needs WRITE permission for
    /// `/zookeeper/config`.
    pub reconfig: bool,
    /// The credentials of the superuser: `user:base64(sha1("user:password"))`, as in ZooKeeper's
    /// `DigestAuthenticationProvider.superDigest`. `None` disables superuser login by password.
    pub super_digest: Option<Box<str>>,
    /// The four-letter words that clients may send.
    pub words: WordSet,
}

impl Default for ConnectionOptions {
    /// ZooKeeper's defaults: frames of up to 1 MiB - 1, no TTL znodes, no reconfig, no superuser, and only the
    /// word `srvr`.
    fn default() -> Self {
        Self {
            max_frame: DEFAULT_MAX_FRAME,
            outstanding: 512,
            // About twice `max_frame`, so that a client can send more requests while a write of the maximum size is
            // outstanding.
            outstanding_len: 2 << 20,
            unsent_len: 256 << 10,
            extended_types: false,
            reconfig: false,
            super_digest: None,
            words: WordSet::default(),
        }
    }
}

/// Hides the superuser's hash.
impl fmt::Debug for ConnectionOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionOptions")
            .field("max_frame", &self.max_frame)
            .field("outstanding", &self.outstanding)
            .field("outstanding_len", &self.outstanding_len)
            .field("unsent_len", &self.unsent_len)
            .field("extended_types", &self.extended_types)
            .field("reconfig", &self.reconfig)
            .field("super_digest", &self.super_digest.as_ref().map(|_| ".."))
            .field("words", &self.words)
            .finish()
    }
}

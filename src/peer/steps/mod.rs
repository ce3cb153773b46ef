//! What a [`Peer`](super::Peer) does in a step: it calls its modules, and passes data between them.
//!
//! | file | contents |
//! |---|---|
//! | `protocol` | the main loop; messages, and the outputs of the election and of ZAB |
//! | `deliver` | committed transactions |
//! | `leader_link` | requests to the leader, and its replies |
//! | `serving` | what a server does while it has a leader; which requests it has capacity for |
//! | `diagnosis`, `not_serving`, `outage` | why it accepts no clients, and when that is a problem |
//! | `lag` | whether a learner is too far behind to serve, or cannot write |
//! | `kept_clients` | how clients stay connected between two leaders |
//! | `old_servers`, `other_clusters` | how servers that are too old, or have a different cluster id, are kept out |
//!
//! `comparison/steps` and `machines/answers` do the same for their own modules.

mod deliver;
mod diagnosis;
mod kept_clients;
mod lag;
mod leader_link;
mod not_serving;
mod old_servers;
mod other_clusters;
mod outage;
mod protocol;
mod serving;

pub(super) use deliver::DecodedEntries;
pub(super) use kept_clients::{KeptClients, LeaderEpoch};
pub(super) use lag::Lag;
pub(super) use not_serving::Attempts;
pub(super) use old_servers::OldServers;
pub(super) use other_clusters::OtherClusters;
pub(super) use outage::Outage;
pub(super) use protocol::PendingNotices;

pub(crate) use deliver::level_of_entry;
pub use not_serving::NotServing;

//! Identical replicas, which find each other through seeds, number themselves, and keep their own list of members.
//!
//! The [autopilot] decides everything, as a pure state machine. The other files carry out its outputs:
//!
//! | file | contents |
//! |---|---|
//! | `driver` | its clock, and the calls between replicas |
//! | `join` | the outputs before the server starts, which concern the directory |
//! | `running`, `requests` | those afterwards, which concern the server |
//! | `hung_host` | notices that the host's HTTP server accepts no calls |
//! | `settings` | checks the builder's settings |
//! | `record_file` | the file `replica` |

mod autopilot;
mod driver;
mod first_data;
mod hung_host;
mod join;
mod record_file;
mod requests;
mod running;
mod settings;

use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::sync::watch;

use self::autopilot::Input;
use self::driver::Shared;
use super::ReplicaError;
use crate::node::Node;

pub(crate) use self::autopilot::Departure;
pub(super) use self::join::{Joined, join};
pub(super) use self::settings::{malformed, no_members, settings_of};

/// The host's handle to a replica that is a member.
pub(super) struct Replica {
    shared: Arc<Shared>,
    departed: watch::Receiver<Option<Result<(), ReplicaError>>>,
}

impl Replica {
    /// Lets this replica call the others while `host` hangs. Call it on the server's own thread.
    pub(super) fn watch_host(&self, host: Handle) {
        tokio::spawn(hung_host::watch(host, Arc::clone(&self.shared)));
    }

    /// Announces the end of this replica. It gets no vote from now on, and hands over the one that it has.
    pub(super) fn announce(&self, departure: Departure) {
        self.shared.feed(Input::Announce(departure));
    }

    /// Announces the end of this replica, and waits until its server may stop.
    pub(super) async fn depart(&self, departure: Departure) -> Result<(), ReplicaError> {
        self.shared.feed(Input::Depart(departure));
        let mut departed = self.departed.clone();
        let result = departed.wait_for(Option::is_some).await;
        result.ok().and_then(|result| result.clone()).unwrap_or(Err(ReplicaError::Stopped))
    }
}

/// Stores the number of voters of an ensemble with seeds.
pub(super) async fn set_voters(node: &Node, voters: usize) -> Result<(), ReplicaError> {
    let voters = settings::checked_voters(voters)?;
    let client = requests::privileged_client(node)?;
    requests::set_voters(&client, node.cluster(), voters).await?;
    Ok(client.close().await?)
}

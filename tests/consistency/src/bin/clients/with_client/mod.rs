//! Steps with the client of the crate `zookeeper-client`.

pub mod nodes;
pub mod sessions;
pub mod watches;

use zookeeper_client::{Acls, Client, CreateMode, CreateOptions};

use crate::ensemble::SESSION;
use crate::outcome::Outcome;

/// Connects a client to these servers. A path after the last address becomes the client's chroot.
pub async fn connect(hosts: &str) -> Outcome<Client> {
    Ok(Client::connector().with_session_timeout(SESSION).connect(hosts).await?)
}

/// Returns the options for a node of this kind that is open to everyone.
pub fn open(mode: CreateMode) -> CreateOptions<'static> {
    mode.with_acls(Acls::anyone_all())
}

pub fn persistent() -> CreateOptions<'static> {
    open(CreateMode::Persistent)
}

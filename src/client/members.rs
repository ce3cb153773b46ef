//! Changes the members of the ensemble.

use super::queued_call::Operation;
use super::{Call, Client, ClientError};
use crate::peer::{Answer, Ensemble, EnsembleError, MemberChange, Request};
use crate::types::{ErrorCode, ReadResult};

impl Client {
    /// Changes the members of the ensemble. Resolves when the change is complete, and returns the new list of members.
    ///
    /// The client needs WRITE permission for `/zookeeper/config`. By default only the superuser has it. A client in a
    /// server's process can act as the superuser: see [`ClientOptions::identities`](super::ClientOptions::identities).
    ///
    /// Fails with [`NewConfigNoQuorum`](ErrorCode::NewConfigNoQuorum) if a new voter does not join in time, and
    /// with [`ReconfigInProgress`](ErrorCode::ReconfigInProgress) while another change is in progress. Fails
    /// with [`ClientError::InvalidMembers`] if the new list would be invalid, or with `BadArguments` if the client cannot
    /// read the current list to find the reason. In all these cases the members stay the same.
    ///
    /// ```
    /// # use quorate::ServerId;
    /// # use quorate::client::{Client, ClientError};
    /// # use quorate::peer::MemberChange;
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// // Server 4 takes the place of server 2.
    /// let mut change = MemberChange::add("server.4=zk4:2888:3888".parse()?);
    /// change.remove.push(ServerId::new(2));
    /// println!("{}", client.change_members(change).await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn change_members(&self, change: MemberChange) -> Call<Ensemble> {
        Call::composed(self, |client| async move {
            match client.request_change(change.clone()).await {
                Err(error) if error.is(ErrorCode::BadArguments) || error.is(ErrorCode::NoAuth) => {
                    Err(client.why_invalid(&change).await.map_or(error, ClientError::InvalidMembers))
                }
                answer => answer,
            }
        })
    }

    fn request_change(&self, change: MemberChange) -> Call<Ensemble> {
        Call::new(self.clone(), Operation::Request(Request::ChangeMembers(change)), |outcome| {
            let data = match outcome.accepted()? {
                Answer::Found(ReadResult::Data { data, .. }) => data,
                _ => None,
            };
            Ok(parse(&data.unwrap_or_default()).unwrap_or_default())
        })
    }

    /// Repeats the leader's check of `change`, because a refusal contains only a code.
    async fn why_invalid(&self, change: &MemberChange) -> Option<EnsembleError> {
        let current = self.get("/zookeeper/config").linearizable().await.ok()?;
        change.apply(&parse(&current.bytes())?).err()
    }
}

/// Parses the data of `/zookeeper/config`. Returns `None` if it lists no members, which is the case if they have never
/// changed and have no addresses.
fn parse(data: &[u8]) -> Option<Ensemble> {
    Ensemble::from_stored(&String::from_utf8_lossy(data))
        .ok()
        .filter(|members| *members != Ensemble::default())
}

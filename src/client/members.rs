//! Changes the members of the ensemble.

use super::queued_call::Operation;
use super::{Call, Client, ClientError};
use crate::peer::{Answer, CONFIG, Ensemble, EnsembleError, MemberChange, Request};
use crate::types::{ErrorCode, ReadResult, Zxid};

/// # Members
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
    /// The change takes effect at most once. If the connection is lost and the members are changed otherwise meanwhile,
    /// the call fails with [`BadVersion`](ErrorCode::BadVersion), and this change may or may not have happened.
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
    #[doc(alias("reconfig", "membership", "reconfigure", "member_add", "member_remove", "conf_change"))]
    pub fn change_members(&self, change: MemberChange) -> Call<Ensemble> {
        Call::composed(self, |client| async move {
            let seen = client.last_seen();
            let mut answer = client.request_change(change.clone()).await;
            if change.expected.is_none()
                && answer.as_ref().is_err_and(|error| error.is(ErrorCode::BadVersion))
                && let Some(version) = client.version_if_unchanged(seen).await
            {
                answer =
                    client.request_change(MemberChange { expected: Some(version), ..change.clone() }).await;
            }
            match answer {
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

    /// Returns the version of the members, unless a change may have completed after the client had `seen` that zxid.
    async fn version_if_unchanged(&self, seen: Zxid) -> Option<Zxid> {
        let config = self.get(CONFIG).linearizable().await.ok()?;
        // A session's id is the zxid at which it was opened.
        let seen = seen.max(Zxid::from_u64(self.session_id()?.as_u64()));
        match config.stat.version {
            _ if config.bytes().is_empty() => Some(Zxid::ZERO),
            // If the only change so far was this one, the request would have succeeded.
            1 => Some(config.stat.mzxid),
            _ => Some(config.stat.mzxid).filter(|version| *version <= seen),
        }
    }

    /// Repeats the leader's check of `change`, because a refusal contains only a code.
    async fn why_invalid(&self, change: &MemberChange) -> Option<EnsembleError> {
        let current = self.get(CONFIG).linearizable().await.ok()?;
        change.apply(&parse(&current.bytes())?).err()
    }
}

/// Recognises the changes of the members that a client sends again after a lost connection.
#[derive(Debug, Default)]
pub(super) struct SentChanges {
    /// The tag of the latest change that was sent. Changes are sent in the order of their tags.
    last_tag: u64,
}

impl SentChanges {
    /// Gives a change that is sent again an expected version that never matches, unless it has one. The leader then
    /// confirms the change if it is complete or in progress, but does not begin it again: another client may have reversed it.
    pub(super) fn prevent_second_run(&mut self, tag: u64, request: &mut Request) {
        let Request::ChangeMembers(change) = request else { return };
        if tag <= self.last_tag {
            change.expected.get_or_insert(Zxid::from_u64(u64::MAX));
        }
        self.last_tag = self.last_tag.max(tag);
    }
}

/// Parses the data of `/zookeeper/config`. Returns `None` if it lists no members, which is the case if they have never
/// changed and have no addresses.
fn parse(data: &[u8]) -> Option<Ensemble> {
    Ensemble::from_stored(&String::from_utf8_lossy(data))
        .ok()
        .filter(|members| *members != Ensemble::default())
}

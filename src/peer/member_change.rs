use serde::{Deserialize, Serialize};

use crate::types::{ServerId, Zxid};

use super::{Ensemble, EnsembleError};

/// A change of the members of the ensemble.
///
/// The change is atomic. New voters first receive the data, and vote once they have it. So to replace a server, add the
/// new one and remove the old one in the same change.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct MemberChange {
    /// The servers to add. If a server is already a member, its role and address are updated.
    pub add: Ensemble,
    /// The servers to remove. Those that are not members are ignored.
    pub remove: Vec<ServerId>,
    /// Whether to remove all servers that are not in `add`.
    pub remove_others: bool,
    /// The version that the current configuration must have, or `None` for any. The version is the zxid in the last line
    /// of `/zookeeper/config`. It is not checked if the members are already as requested, so a repeated request succeeds.
    pub expected: Option<Zxid>,
}

impl MemberChange {
    /// The maximum length of the resulting member list as text, in bytes.
    const MAX_LEN: usize = 64 << 10;

    /// Adds these servers.
    #[must_use]
    pub fn add(servers: Ensemble) -> Self {
        Self { add: servers, ..Self::default() }
    }

    /// Removes these servers.
    #[must_use]
    pub fn remove(servers: impl IntoIterator<Item = ServerId>) -> Self {
        Self { remove: servers.into_iter().collect(), ..Self::default() }
    }

    /// Replaces all members by these servers.
    #[must_use]
    pub fn replace_all(servers: Ensemble) -> Self {
        Self { add: servers, remove_others: true, ..Self::default() }
    }

    /// Returns the member list that results from applying this change to `current`.
    ///
    /// # Errors
    ///
    /// Returns the reason if the result would not be a valid ensemble.
    pub fn apply(&self, current: &Ensemble) -> Result<Ensemble, EnsembleError> {
        let mut members = if self.remove_others { Ensemble::default() } else { current.clone() };
        self.remove.iter().for_each(|server| members.remove(*server));
        members.extend([&self.add]);
        members.check()?;
        let len = members.to_string().len();
        if len > Self::MAX_LEN { Err(EnsembleError::TooLong(len)) } else { Ok(members) }
    }
}

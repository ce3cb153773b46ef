use std::time::Duration;

use crate::types::{Time, Zxid};

/// The terms on which a server sits out an election.
///
/// A leader that could not replicate has the newest entries, so it would win again. Instead it neither stands nor votes, as if it
/// had crashed. It returns when the pause ends, or when the others cannot elect a leader without it.
#[derive(Clone, Copy, Hash, Debug)]
pub(crate) struct Pause {
    /// When the server takes part again. That is up to one `wait` later if the others have just begun an election.
    pub(crate) until: Time,
    /// How long it waits for a sign that the others are a quorum.
    pub(crate) wait: Duration,
    /// The last entry that it knows to be committed. Others that would continue without this entry have lost data.
    pub(crate) committed: Zxid,
}

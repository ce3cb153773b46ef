use std::fmt;

use crate::types::{Epoch, ServerId, Zxid};

/// How an operator can resolve a [`Conflict`].
pub const CONFLICT_HELP: &str = "Each history contains acknowledged writes that the other lacks. Nothing was removed; an operator \
                                 has to choose. To keep the history of the other servers, move this server's data away (do not delete \
                                 it: it may be the only copy) and start this server without data. To keep this server's history, stop \
                                 the other servers, move their data away, remove the file `conflict` from this server's data if it \
                                 exists, and start this server first";

/// A contradiction between two histories: this server has committed entries that another server lacks, or has seen an
/// epoch unknown to that server's quorum.
///
/// This happens only after more faults than ZAB tolerates, such as data that was lost on a majority or replaced by an
/// older copy. Then only an operator can choose between the histories, so neither side removes anything.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Conflict {
    /// The other server.
    pub peer: ServerId,
    /// The epoch that the other server leads, or whose history it has.
    pub peer_epoch: Epoch,
    /// The epoch of this server's history.
    pub epoch: Epoch,
    /// The last entry that this server knows to be committed.
    pub committed: Zxid,
    /// The last entry that both histories share, if known.
    pub common: Option<Zxid>,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { peer, peer_epoch, epoch, committed, common } = self;
        write!(
            f,
            "there are two histories: this server's (epoch {epoch}, committed up to {committed}) and that of server {peer} \
             (epoch {peer_epoch})"
        )?;
        match common {
            Some(common) => write!(f, "; they diverge after {common}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_warns_that_the_data_may_be_the_only_copy() {
        assert!(CONFLICT_HELP.contains("do not delete it: it may be the only copy"));
    }
}

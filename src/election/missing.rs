use std::fmt;

use crate::types::ServerId;

/// The voters that an election still lacks, because they do not answer or have no data.
///
/// The `Display` text explains what an operator can do.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MissingVoters {
    /// Voters from which no notification has arrived recently.
    pub silent: Vec<ServerId>,
    /// Voters that have no data or may have lost some. They wait for a leader to send them the data, and their votes do not
    /// count.
    pub without_data: Vec<ServerId>,
    /// The total number of voters.
    pub voter_count: usize,
}

impl fmt::Display for MissingVoters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { silent, without_data, voter_count } = self;
        if without_data.len() == *voter_count {
            return f.write_str(
                "no server can be elected, because every voter has no data or may have lost some. If the ensemble is new, format the \
                 directory of each server: call `FileStorage::format` or, for the `quorate` binary, create a file `initialize` in \
                 dataDir or set db.autocreate=true for one startup. If the ensemble had data, restore it. If the servers were started \
                 without a vote (`--no-vote` or `waits_for_sync`), restart them without that option",
            );
        }
        f.write_str("there is no leader")?;
        if !silent.is_empty() {
            write!(f, "; no answer from: {}", Servers(silent))?;
        }
        if !without_data.is_empty() {
            let servers = Servers(without_data);
            write!(
                f,
                "; waiting for a leader because their data is missing or may be incomplete: {servers}"
            )?;
        }
        Ok(())
    }
}

/// Prints a list of servers for messages.
pub(crate) struct Servers<'a>(pub(crate) &'a [ServerId]);

impl fmt::Display for Servers<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, server) in self.0.iter().enumerate() {
            write!(f, "{}server {server}", if index > 0 { ", " } else { "" })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_lists_missing_voters_and_explains_missing_data() {
        let servers = |numbers: &[u64]| numbers.iter().copied().map(ServerId::new).collect();
        let some = MissingVoters { silent: servers(&[3]), without_data: servers(&[1, 2]), voter_count: 3 };
        assert_eq!(
            some.to_string(),
            "there is no leader; no answer from: server 3; waiting for a leader because their data is missing or may be \
             incomplete: server 1, server 2"
        );
        let none = MissingVoters { silent: Vec::new(), without_data: servers(&[1, 2, 3]), voter_count: 3 };
        assert!(none.to_string().contains("format the directory of each server"), "{none}");
    }
}

use std::fmt;

use crate::types::ServerId;

/// The voters that an election still lacks, because they do not answer or have no data.
///
/// The `Display` text explains what an operator can do.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MissingVoters {
    /// Voters from which no notification has arrived recently. Before a bootstrap, also the observers that have not answered.
    pub silent: Vec<ServerId>,
    /// Voters that have no data or may have lost some. They wait for a leader to send them the data, and their votes do not
    /// count.
    pub without_data: Vec<ServerId>,
    /// The total number of voters.
    pub voter_count: usize,
}

impl MissingVoters {
    /// Describes the voters, without any advice.
    pub(crate) fn facts(&self) -> String {
        let mut text = "there is no leader".to_owned();
        if !self.silent.is_empty() {
            text += &format!("; no answer from: {}", Servers(&self.silent));
        }
        if !self.without_data.is_empty() && self.without_data.len() < self.voter_count {
            let servers = Servers(&self.without_data);
            text += &format!(
                "; waiting for a leader because their data is missing or may be incomplete: {servers}"
            );
        }
        text
    }
}

impl fmt::Display for MissingVoters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { silent, without_data, voter_count } = self;
        if without_data.len() == *voter_count && silent.is_empty() {
            return f.write_str(
                "no server can be elected, because every voter has no data or may have lost some. If the ensemble is new, remove \
                 `may_found(false)` and format the directory of each server: call `FileStorage::format` or, for the `quorate` binary, \
                 create a file `initialize` in dataDir or set db.autocreate=true for one startup. If the ensemble had data, restore \
                 it. If the servers were started without a vote (`--no-vote` or `waits_for_sync`), restart them without that option",
            );
        }
        f.write_str(&self.facts())?;
        if without_data.is_empty() {
            Ok(())
        } else if silent.is_empty() {
            f.write_str(". If this lasts, see \"Most servers are lost\" in docs/operate/lost-data.md")
        } else if silent.len() + without_data.len() >= *voter_count {
            write!(
                f,
                ". A server that does not answer may have the data, so start {}. Only if this ensemble has never run, you can instead \
                 create a file `initialize` in dataDir on the other servers and restart them (in the image, set db.autocreate=true \
                 for one start; for embedded servers, call `FileStorage::format`)",
                Servers(silent)
            )
        } else {
            Ok(())
        }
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
            some.facts(),
            "there is no leader; no answer from: server 3; waiting for a leader because their data is missing or may be \
             incomplete: server 1, server 2"
        );
        for remedy in ["so start server 3", "has never run", "`initialize`", "db.autocreate=true"] {
            assert!(some.to_string().contains(remedy), "{some}");
        }
        let one_has_data = MissingVoters { without_data: servers(&[1]), ..some };
        assert_eq!(one_has_data.to_string(), one_has_data.facts());
        let none = MissingVoters { silent: Vec::new(), without_data: servers(&[1, 2, 3]), voter_count: 3 };
        assert!(none.to_string().contains("format the directory of each server"), "{none}");
    }
}

//! The four-letter words: commands for administrators and their scripts. A client sends one instead of requesting a session,
//! and receives a plain-text response.

mod report;
#[cfg(test)]
mod tests;
mod text;

use std::fmt;

use quorate::peer::Detail;

pub use report::{ConnectionReport, HostFacts, NoHostFacts, ServerReport, VERSION};
pub use text::{peer_state, response, version_line};

macro_rules! words {
    ($($(#[$doc:meta])* $word:ident = $text:literal,)*) => {
        /// A four-letter word: a command of ZooKeeper for administrators.
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Word {
            $($(#[$doc])* $word,)*
        }

        impl Word {
            /// All words, in alphabetical order.
            pub const ALL: &[Self] = &[$(Self::$word),*];

            /// Returns the word as clients send it.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$word => $text,)*
                }
            }
        }
    };
}

words! {
    /// The configuration.
    Conf = "conf",
    /// The connections, with all details.
    Cons = "cons",
    /// Resets the connections' counters.
    Crst = "crst",
    /// The sizes of the directories.
    Dirs = "dirs",
    /// The sessions and their ephemerals.
    Dump = "dump",
    /// The environment.
    Envi = "envi",
    /// The trace mask. Always 0, because quorate has no trace mask.
    Gtmk = "gtmk",
    /// The digest of the state.
    Hash = "hash",
    /// Whether the server is read-only: `ro` or `rw`, or `null` if it serves no clients.
    Isro = "isro",
    /// Metrics for monitoring.
    Mntr = "mntr",
    /// Whether the process is alive: `imok`.
    Ruok = "ruok",
    /// Resets the server's counters.
    Srst = "srst",
    /// A summary of the server.
    Srvr = "srvr",
    /// A summary of the server and of each connection.
    Stat = "stat",
    /// Sets the trace mask. Does nothing and returns 0, because quorate has no trace mask.
    Stmk = "stmk",
    /// The watches, by session.
    Wchc = "wchc",
    /// The watches, by path.
    Wchp = "wchp",
    /// The number of watches.
    Wchs = "wchs",
}

/// The data that must be queried to answer a word, besides the [`HostFacts`]. Each level includes those before it,
/// and is more expensive.
#[cfg(any(test, feature = "tokio-no-provider"))]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Needs {
    /// No data from the node.
    Nothing,
    /// The node's status, at least to check whether there is a quorum.
    Status,
    /// The counters, summed over all connections. If [`Word::lists_connections`] is true, a report for each
    /// connection is needed too.
    Connections,
    /// The result of `Node::inspect`, at the level of detail that [`Word::detail`] returns.
    Inspection,
}

impl Word {
    /// Parses the four bytes that a client sends. Case matters.
    #[must_use]
    pub fn parse(bytes: [u8; 4]) -> Option<Self> {
        Self::ALL.iter().copied().find(|word| word.as_str().as_bytes() == bytes)
    }

    /// Returns the response for a word that is not allowed.
    #[must_use]
    pub fn refusal(self) -> String {
        format!("{} is not executed because it is not in the whitelist.\n", self.as_str())
    }

    /// Returns the level of detail at which the server must be inspected for the response: only counts, or also lists.
    #[must_use]
    pub const fn detail(self) -> Detail {
        match self {
            Self::Dump | Self::Wchc | Self::Wchp | Self::Wchs => Detail::Lists,
            _ => Detail::Counts,
        }
    }

    /// Returns whether the response lists the connections.
    #[must_use]
    pub const fn lists_connections(self) -> bool {
        matches!(self, Self::Cons | Self::Stat)
    }

    /// Returns which data the response needs. Only that data is queried, because anyone may send words as often as they like.
    #[cfg(any(test, feature = "tokio-no-provider"))]
    pub(crate) const fn needs(self) -> Needs {
        match self {
            Self::Ruok | Self::Envi | Self::Gtmk | Self::Stmk => Needs::Nothing,
            Self::Isro | Self::Crst | Self::Srst | Self::Dirs | Self::Hash => Needs::Status,
            Self::Srvr | Self::Stat | Self::Cons | Self::Conf => Needs::Connections,
            Self::Mntr | Self::Dump | Self::Wchc | Self::Wchp | Self::Wchs => Needs::Inspection,
        }
    }

    const fn bit(self) -> u32 {
        1 << self as u32
    }
}

impl fmt::Display for Word {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The words that clients may send; ZooKeeper's `4lw.commands.whitelist`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct WordSet(u32);

impl WordSet {
    /// No word.
    pub const NONE: Self = Self(0);
    /// Every word.
    pub const ALL: Self = Self(u32::MAX);

    /// Parses ZooKeeper's notation: `srvr, mntr`, or `*` for all. Unknown words are ignored, and returned as the second value.
    #[must_use]
    pub fn parse(list: &str) -> (Self, Vec<&str>) {
        let mut set = Self::NONE;
        let mut unknown = Vec::new();
        for text in list.split(',').map(str::trim).filter(|text| !text.is_empty()) {
            match text.as_bytes().try_into().ok().and_then(Word::parse) {
                Some(word) => set = set.with(word),
                None if text == "*" => set = Self::ALL,
                None => unknown.push(text),
            }
        }
        (set, unknown)
    }

    /// Returns the set with `word` added.
    #[must_use]
    pub const fn with(self, word: Word) -> Self {
        Self(self.0 | word.bit())
    }

    /// Returns whether `word` is in the set.
    #[must_use]
    pub const fn allows(self, word: Word) -> bool {
        self.0 & word.bit() != 0
    }
}

impl Default for WordSet {
    /// Only `srvr`, as in ZooKeeper.
    fn default() -> Self {
        Self::NONE.with(Word::Srvr)
    }
}

impl fmt::Debug for WordSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(Word::ALL.iter().filter(|word| self.allows(**word))).finish()
    }
}

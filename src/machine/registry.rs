use std::any::Any;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::types::{Time, ZnodePath, Zxid};

use super::instance::{Decoded, Failure, Instance, decode_command, decode_state, guarded};
use super::{Machine, node_of};

/// The longest name of a machine, in bytes.
const MAX_NAME_LEN: usize = 255;

/// The machines that a server's program has, by name. A machine takes effect once all members have it.
#[derive(Clone, Default)]
pub struct Machines {
    definitions: Vec<Definition>,
    skipped: Vec<Zxid>,
    /// Times the calls of the machines. Without it, they seem to take no time.
    stopwatch: Option<Stopwatch>,
    /// Whether each call is [audited](super::audit), and tasks must not run on other threads.
    pub(crate) is_simulated: bool,
}

#[derive(Clone)]
struct Stopwatch(Arc<AssertUnwindSafe<Box<dyn Fn() -> Time + Send + Sync>>>);

/// A version of a machine that a server has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) name: Box<str>,
    pub(crate) version: u16,
    /// The version whose state it can take over.
    pub(crate) upgrades: Option<u16>,
}

type Made = Result<Box<dyn Instance>, Failure>;

#[derive(Clone)]
pub(super) struct Definition {
    pub(super) offer: Offer,
    /// Returns the first state, from that of the version that it upgrades, if there is one.
    pub(super) begin: fn(Option<Box<dyn Instance>>) -> Made,
    pub(super) decode: fn(&[u8]) -> Made,
    decode_command: fn(&[u8]) -> Option<Decoded>,
}

impl Machines {
    /// Returns an empty collection.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a machine. Its name must be that of a node, with at most 255 bytes.
    #[must_use]
    pub fn with<M: Machine>(self, name: &str) -> Self {
        self.add::<M>(name, None, |_| Ok(Box::new(guarded(M::default)?)))
    }

    /// Adds the version `New` of a machine, which takes over from `Old`. Add `Old` as well.
    ///
    /// `Old` stays in effect until all members have both. Then one transaction converts the state on all servers. A new ensemble
    /// begins with `New`. Keep `Old` in the program for as long as a log, a snapshot or a backup from before may be read.
    #[must_use]
    pub fn with_upgrade<Old: Machine, New: Machine + From<Old>>(self, name: &str) -> Self {
        self.add::<New>(name, Some(Old::VERSION), |old| {
            let old = old.map(|old| (old as Box<dyn Any>).downcast::<Old>()).transpose();
            let old = old.map_err(|_| "another type has the version that it upgrades".to_owned())?;
            Ok(Box::new(guarded(|| old.map_or_else(New::default, |old| New::from(*old)))?))
        })
    }

    /// Keeps the transaction at `zxid` from the machines, because one panics on it. All servers must skip the same ones. A
    /// [`Node`](crate::Node) also skips those that its [storage](crate::storage::Storage::skipped) lists.
    #[must_use]
    pub fn skipping(mut self, zxid: Zxid) -> Self {
        self.skipped.push(zxid);
        self
    }

    /// Returns whether there are no machines.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.definitions.is_empty()
    }

    fn add<M: Machine>(
        mut self,
        name: &str,
        upgrades: Option<u16>,
        begin: fn(Option<Box<dyn Instance>>) -> Made,
    ) -> Self {
        self.definitions.push(Definition {
            offer: Offer { name: name.into(), version: M::VERSION, upgrades },
            begin,
            decode: decode_state::<M>,
            decode_command: decode_command::<M>,
        });
        self
    }

    pub(crate) fn set_stopwatch(&mut self, now: impl Fn() -> Time + Send + Sync + 'static) {
        self.stopwatch = Some(Stopwatch(Arc::new(AssertUnwindSafe(Box::new(now)))));
    }

    /// Returns the name of a machine that cannot be used, and the reason.
    pub(crate) fn find_invalid(&self) -> Option<(String, &'static str)> {
        self.offers().find_map(|Offer { name, version, upgrades }| {
            let count = |version| {
                self.offers().filter(|other| (&other.name, other.version) == (name, version)).count()
            };
            let is_name = name.len() <= MAX_NAME_LEN
                && ZnodePath::parse(node_of(name)).is_ok_and(|node| node.name() == &**name);
            let problem = match *upgrades {
                _ if !is_name => "its name must be that of a node, with at most 255 bytes",
                Some(old) if old >= *version => "its upgrade needs a higher `VERSION`",
                Some(old) if count(old) == 0 => "add the version that it upgrades as well",
                _ if count(*version) > 1 => "it was added twice with the same `VERSION`",
                _ => return None,
            };
            Some((name.to_string(), problem))
        })
    }

    pub(crate) fn offers(&self) -> impl Iterator<Item = &Offer> {
        self.definitions.iter().map(|definition| &definition.offer)
    }

    /// Decodes a command of this version of a machine, or returns `None` if `bytes` are none.
    pub(crate) fn decode_command(&self, name: &str, version: u16, bytes: &[u8]) -> Option<Decoded> {
        (self.find(name, version)?.decode_command)(bytes)
    }

    pub(crate) fn has(&self, name: &str, version: u16) -> bool {
        self.find(name, version).is_some()
    }

    pub(super) fn find(&self, name: &str, version: u16) -> Option<&Definition> {
        self.definitions.iter().find(|known| (&*known.offer.name, known.offer.version) == (name, version))
    }

    pub(super) fn skips(&self, zxid: Zxid) -> bool {
        self.skipped.contains(&zxid)
    }

    pub(super) fn timed<T>(&self, run: impl FnOnce() -> T) -> (T, Duration) {
        let now = || self.stopwatch.as_ref().map_or(Time::ZERO, |stopwatch| (stopwatch.0.0)());
        let began = now();
        (run(), now().since(began))
    }
}

/// Compares the names and versions.
impl PartialEq for Machines {
    fn eq(&self, other: &Self) -> bool {
        self.offers().eq(other.offers()) && self.skipped == other.skipped
    }
}

impl Eq for Machines {}

impl fmt::Debug for Machines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.offers().map(|offer| (&offer.name, offer.version))).finish()
    }
}

//! The members of the ensemble, as far as this server knows them.
//!
//! They are stored in two znodes. `/zookeeper/config` has the members in effect, as in ZooKeeper. Its child `next`
//! exists only during a membership change, and has the new members; see `leader/members`. Another child has
//! the [notes].

mod notes;
mod outsiders;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use twox_hash::XxHash3_64;

use crate::tree::Tree;
use crate::types::{Caller, Identity, Membership, Permissions, ServerId, SessionId, Time, ZnodePath, Zxid};
use crate::zab::Zab;

use super::{Ensemble, Message, Output, Peer, PeerConfig};

pub(super) use self::notes::{Edit, Notes};

/// The node with the members in effect.
pub(crate) const CONFIG: &str = "/zookeeper/config";

/// The node that holds the new members during a membership change.
pub(super) const NEXT: &str = "/zookeeper/config/next";

/// The node that holds the [`Notes`].
pub(super) const NOTES: &str = "/zookeeper/config/notes";

/// The node in which servers that were started with seeds keep the rules for their members.
pub(crate) const REPLICAS: &str = "/zookeeper/replicas";

/// The comment in `/zookeeper/config` that precedes the hashes of the servers' configured lists.
const LISTS: &str = "# lists in the servers' own configurations:";

/// The comment in `/zookeeper/config` that precedes the fingerprints of outdated lists.
const OUTDATED: &str = "# outdated lists:";

/// The time between two warnings that the configured list differs from the members.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// The members of the ensemble, as far as this server knows them.
#[derive(Clone, Debug, Default)]
pub(super) struct Members {
    /// The content of `/zookeeper/config`, or `None` if it is empty or from another ensemble.
    pub(super) current: Option<Arc<Configuration>>,
    /// The new members, while a membership change is in progress.
    pub(super) next: Option<Arc<Ensemble>>,
    pub(super) notes: Notes,
    /// The zxid of the last change of `CONFIG`, or of its list of children.
    pub(super) version: Zxid,
    /// A newer member list received from another server, and its version.
    received: Option<(Zxid, Arc<Ensemble>)>,
    /// The servers that this one exchanges messages with, and their addresses.
    pub(super) known: Arc<Ensemble>,
    /// The addresses that were last passed to the host. Initially, these are the configured addresses.
    addresses: BTreeMap<ServerId, String>,
    /// Whether some entries of `addresses` belong to servers that are no longer members.
    has_removed: bool,
    /// When to warn next that this server's configured list differs from the members. `None` if it does not differ.
    next_warning: Option<Time>,
}

/// The content of `/zookeeper/config`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Configuration {
    pub(super) members: Arc<Ensemble>,
    /// A hash of the list in each server's own configuration, at the time of the last change. A list can be adopted
    /// only if it was edited since then.
    pub(super) lists: BTreeMap<ServerId, u64>,
    /// The [fingerprints](fingerprint) of earlier member lists that must not be adopted, oldest first. A server reads
    /// its configuration only when it starts. So a list that an operator wrote there before the last change may be
    /// missing from `lists`, and would count as edited after the next restart.
    pub(super) outdated: Vec<u64>,
    pub(super) version: Zxid,
}

/// When a server's configured list was written, compared with the last membership change.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ListAge {
    /// The server ran with this list at the last change, and with no other since.
    Unedited,
    /// The server has started with this list since the last change. It may have been written before that change.
    Edited,
    /// The server has started with another edited list in between. So this one was written after the last change.
    EditedAgain,
}

impl Configuration {
    /// Parses the content of the node, which was written `writes` times. Returns `None` if the text is malformed.
    fn parse(text: &str, writes: i32) -> Option<Self> {
        let version = text.lines().find_map(|line| line.strip_prefix("version="))?;
        let words = |comment| {
            text.lines().find_map(|line| line.strip_prefix(comment)).unwrap_or_default().split_whitespace()
        };
        let hash = |entry: &str| {
            let (server, hash) = entry.split_once('=')?;
            Some((ServerId::new(server.parse().ok()?), u64::from_str_radix(hash, 16).ok()?))
        };
        let mut members = Ensemble::from_stored(text).ok()?;
        // Earlier releases mark no address as overridable. The first list that they store is a configured one.
        if writes == 1 && members.members().all(|(server, _)| !members.is_overridable(server)) {
            members = members.with_overridable(|_| true);
        }
        Some(Self {
            members: Arc::new(members),
            lists: words(LISTS).filter_map(hash).collect(),
            outdated: words(OUTDATED).filter_map(|word| u64::from_str_radix(word, 16).ok()).collect(),
            version: Zxid::from_u64(u64::from_str_radix(version, 16).ok()?),
        })
    }

    /// Returns whether `list` is an earlier member list that must not be adopted.
    pub(super) fn is_outdated(&self, list: &Ensemble) -> bool {
        !self.outdated.is_empty() && self.outdated.contains(&fingerprint(list))
    }
}

/// Prints the content of the node. The version is the last line, without a line break, as in ZooKeeper.
impl fmt::Display for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut hashes = String::new();
        for (server, hash) in &self.lists {
            write!(hashes, " {server}={hash:x}")?;
        }
        if !self.outdated.is_empty() {
            write!(hashes, "\n{OUTDATED}")?;
            self.outdated.iter().try_for_each(|fingerprint| write!(hashes, " {fingerprint:x}"))?;
        }
        write!(f, "{}\n{LISTS}{hashes}\nversion={:x}", self.members.to_stored(), self.version.as_u64())
    }
}

/// Returns whether the ACL of `CONFIG` lets `caller` change the members.
pub(super) fn may_change_members(tree: &Tree, caller: &Caller) -> bool {
    tree.lookup(CONFIG).is_some_and(|(_, acl)| acl.permits(Permissions::WRITE, &caller.identities))
}

/// Returns whether `path` is `CONFIG`, `NEXT` or `NOTES`.
pub(super) fn concerns_members(path: &ZnodePath) -> bool {
    [CONFIG, NEXT, NOTES].contains(&path.as_str())
}

/// Returns the hash of a server's configured member list, used to detect whether the list was edited.
pub(super) fn hash_of(list: &Ensemble) -> u64 {
    XxHash3_64::oneshot(list.to_hashed().as_bytes())
}

/// Returns a hash of the members, their roles, and the addresses at which they reach each other. Unlike [`hash_of`], it
/// ignores the other ports, because a command and a configuration file often differ in those.
pub(super) fn fingerprint(list: &Ensemble) -> u64 {
    let roles = list
        .members()
        .fold(Ensemble::default(), |roles, (server, member)| roles.with_members([server], member));
    let lines = addresses(list).into_iter().map(|(server, address)| format!("\n{server}={address}"));
    XxHash3_64::oneshot((roles.to_hashed() + &lines.collect::<String>()).as_bytes())
}

/// Returns the caller as which a server itself reads and writes `CONFIG` and `NEXT`.
pub(super) fn superuser() -> Caller {
    Caller { session: SessionId::NONE, identities: vec![Identity::new("super", "")] }
}

impl Members {
    pub(super) fn new(configured: &Ensemble) -> Self {
        Self { addresses: addresses(configured), ..Self::default() }
    }

    /// Returns the members in effect, as far as this server knows.
    pub(super) fn in_effect(&self) -> &Arc<Ensemble> {
        match (&self.received, &self.current) {
            (Some((_, members)), _) => members,
            (None, Some(current)) => &current.members,
            (None, None) => &self.known,
        }
    }

    /// Returns whether the ensemble has a list of members, and `server` is not in it.
    pub(super) fn is_removed(&self, server: ServerId) -> bool {
        self.current.is_some() && self.in_effect().member(server).is_none()
    }

    /// Reads the members from the znodes `CONFIG` and `NEXT`.
    fn read(&mut self, config: &PeerConfig, tree: &Tree, zab: &Zab) {
        let membership = zab.membership();
        let text = |path| tree.data(path).and_then(|data| String::from_utf8(data.to_vec()).ok());
        let stat = tree.lookup(CONFIG).map(|(stat, _)| stat);
        let next = text(NEXT).and_then(|text| Ensemble::from_stored(&text).ok());
        let stored =
            text(CONFIG).zip(stat).and_then(|(text, stat)| Configuration::parse(&text, stat.version));
        // Restored data lists the old ensemble, whose servers may still run at those addresses.
        let is_restored = membership.ensemble.is_some_and(|id| id.origin().is_some());
        let is_old = |stored: &Configuration| stored.version.epoch().after_restore() <= zab.accepted_epoch();
        let stored = stored.filter(|stored| !(is_restored && is_old(stored))).map(Arc::new);
        // The list is also ignored if it does not have the voters that ZAB counts.
        let Membership { voters, previous, .. } = membership;
        let decides = |members: &Ensemble| {
            let listed = members.voters();
            listed == *voters || Some(&listed) == previous.as_ref()
        };
        self.current =
            stored.clone().filter(|stored| decides(&stored.members) || next.as_ref().is_some_and(decides));
        self.next = next.map(Arc::new);
        self.notes = Notes::parse(
            &text(NOTES).unwrap_or_default(),
            self.current.as_ref().map(|current| current.version),
        );
        self.version = stat.map_or(Zxid::ZERO, |stat| stat.mzxid.max(stat.pzxid));
        self.received.take_if(|(received, _)| *received <= self.version);
        self.known = Arc::new(self.combine_lists(config, stored.as_deref()));
        let differs = !config.list_is_only_initial && self.in_effect().differs_from(&config.ensemble);
        self.next_warning = differs.then(|| self.next_warning.unwrap_or(Time::ZERO));
    }

    /// Returns the servers to exchange messages with: those of the stored, configured, pending and received lists. If
    /// the lists have different addresses for a server, the last of these counts.
    fn combine_lists(&self, config: &PeerConfig, stored: Option<&Configuration>) -> Ensemble {
        let (configured, none) = (&config.ensemble, Ensemble::default());
        if config.standalone {
            return configured.clone();
        }
        let age = self.age_of(config.server, hash_of(configured));
        let is_outdated = age == ListAge::Edited
            && self.current.as_ref().is_some_and(|current| current.is_outdated(configured));
        let own =
            if is_outdated || config.list_is_only_initial && stored.is_some() { &none } else { configured };
        let mut known = stored.map(|stored| stored.members.seen_from(own)).unwrap_or_default();
        if age != ListAge::Unedited {
            known.extend([own]);
        }
        for newer in self.next.iter().chain(self.received.as_ref().map(|(_, members)| members)) {
            known.extend([&newer.seen_from(own)]);
        }
        // Until the members are stored, this list stands for them. All its addresses come from configurations.
        known.with_overridable(|_| true)
    }

    /// Returns the age of the list with this hash, with which `server` runs.
    pub(super) fn age_of(&self, server: ServerId, hash: u64) -> ListAge {
        match (self.notes.edits.get(&server), &self.current) {
            (Some(edit), _) if edit.is_repeated || edit.hash != hash => ListAge::EditedAgain,
            (None, Some(current)) if current.lists.get(&server) == Some(&hash) => ListAge::Unedited,
            _ => ListAge::Edited,
        }
    }
}

fn addresses(ensemble: &Ensemble) -> BTreeMap<ServerId, String> {
    let address = |server| Some((server, ensemble.address(server)?.quorum.to_string()));
    ensemble.members().filter_map(|(server, _)| address(server)).collect()
}

impl Peer {
    /// Reads the members again, because `CONFIG`, `NEXT` or the voters have changed.
    pub(super) fn refresh_members(&mut self) {
        let is_serving = self.is_serving();
        let members = &mut self.core.members;
        let (before, guests_before) = (Arc::clone(&members.known), members.notes.guests.clone());
        members.read(&self.core.config, &self.core.state.tree, &self.core.zab);
        let leader = self.core.zab.leader().filter(|leader| members.known.member(*leader).is_none());
        if !is_serving || leader.is_some() {
            // Keep the servers that were known before, because the leader may be one of them. Either the znodes are
            // outdated and do not list the leader, or the leader was removed and has not handed over yet.
            let mut known = (*before).clone();
            known.extend([&*members.known]);
            members.known = Arc::new(known);
        }
        if members.known == before && members.notes.guests == guests_before {
            return;
        }
        let mut servers: BTreeSet<ServerId> = members.known.members().map(|(server, _)| server).collect();
        self.election.set_peers(servers.iter().copied());
        for guest in guests_before {
            // So far the guest was answered on its own connections. It must not count as synced before it was reached at
            // the address that the members have for it.
            if members.known.address(guest).is_some() && before.address(guest).is_none() {
                self.core.zab.reset_learner(guest, "the guest is becoming a member");
            }
        }
        servers.extend(&members.notes.guests);
        self.core.zab.set_members(servers);
        // The links to removed servers are closed a little later, so that these servers can first be notified of their
        // removal.
        let mut all = members.addresses.clone();
        let current = addresses(&members.known);
        members.has_removed = all.keys().any(|server| !current.contains_key(server));
        all.extend(current);
        self.send_addresses(all);
    }

    /// Sends the member list to a server that has missed the last membership change.
    pub(super) fn send_members(&mut self, to: ServerId) {
        let (version, members) = (self.core.members.version, (**self.core.members.in_effect()).clone());
        let message = Message::Members { version, members };
        self.core.emit(Output::Send { to, lane: message.lane(), message });
    }

    /// Returns the members in effect, and their version.
    pub(crate) fn versioned_members(&self) -> (Zxid, Arc<Ensemble>) {
        let members = &self.core.members;
        (
            members.received.as_ref().map_or(members.version, |(newest, _)| *newest),
            Arc::clone(members.in_effect()),
        )
    }

    /// Handles the members that another server has sent. Only a server that looks for a leader needs them.
    pub(crate) fn handle_members(&mut self, version: Zxid, members: Ensemble) {
        if !self.is_serving() && version > self.versioned_members().0 {
            self.core.members.received = Some((version, Arc::new(members)));
            self.refresh_members();
        }
    }

    /// Returns the members if it is time to warn that this server's configured list differs from them.
    pub(crate) fn poll_differing_members(&mut self, now: Time) -> Option<Arc<Ensemble>> {
        let is_settled = self.is_serving() && self.core.members.next.is_none();
        let members = &mut self.core.members;
        let due = members.next_warning.as_mut().filter(|due| is_settled && **due <= now)?;
        *due = now + WARNING_INTERVAL;
        Some(Arc::clone(members.in_effect()))
    }

    /// Lets the host close the links to servers that are no longer members.
    pub(super) fn forget_removed(&mut self) {
        if std::mem::take(&mut self.core.members.has_removed) {
            self.send_addresses(addresses(&self.core.members.known));
        }
    }

    fn send_addresses(&mut self, addresses: BTreeMap<ServerId, String>) {
        if self.core.members.addresses != addresses {
            self.core.members.addresses.clone_from(&addresses);
            self.core.emit(Output::SetPeers(addresses));
        }
    }
}

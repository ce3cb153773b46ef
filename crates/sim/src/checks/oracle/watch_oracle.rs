use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate::peer::{Answer, WatchRequest};
use quorate::types::{
    Acl, Change, ChangeKind, ClientId, ErrorCode, Identity, Permissions, Read, ReadResult, RequestPath, Stat,
    WatchEvent, WatchEventKind, WatchMode, WatchTarget, Zxid,
};

/// Predicts the watch events that the clients of one server must receive. It keeps a plain list of the registered watches,
/// and compares it with every change. (ZooKeeper: a one-shot watch fires once, before its client sees the new state, and no
/// event is lost.)
#[derive(Default)]
pub(crate) struct WatchOracle {
    clients: BTreeMap<ClientId, ClientWatches>,
}

#[derive(Default)]
struct ClientWatches {
    watches: BTreeSet<(String, Kind)>,
    /// The events that the client must receive, oldest first.
    expected: VecDeque<WatchEvent>,
    /// The events that the client received while restoring its watches. They report changes made before it reconnected.
    late: Vec<WatchEvent>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Kind {
    Data,
    Child,
    Persistent,
    Recursive,
}

type CheckResult = Result<(), (&'static str, String)>;

impl WatchOracle {
    /// Returns whether no client has a watch or waits for an event.
    pub(crate) fn is_empty(&self) -> bool {
        self.clients.values().all(|watching| watching.watches.is_empty() && watching.expected.is_empty())
    }

    pub(crate) fn forget(&mut self, client: ClientId) {
        self.clients.remove(&client);
    }

    /// Handles the answer to a read that registers a watch.
    pub(crate) fn read(&mut self, client: ClientId, read: &Read, found: &Result<ReadResult, ErrorCode>) {
        let (path, kind) = match (read, found) {
            (Read::Get { path }, Ok(_)) | (Read::Exists { path }, Ok(_) | Err(ErrorCode::NoNode)) => {
                (path, Kind::Data)
            }
            (Read::Children { path }, Ok(_)) => (path, Kind::Child),
            _ => return,
        };
        self.add(client, path, kind);
    }

    /// Handles the successful answer to a `WatchRequest`. `lookup` returns a node's stat and ACL as of the answer's
    /// zxid. The last `added` identities arrived after the request, so the server may or may not have used them.
    pub(crate) fn request_answered<'a>(
        &mut self,
        client: ClientId,
        (identities, added): (&[Identity], usize),
        request: &WatchRequest,
        answer: &Answer,
        lookup: impl Fn(&str) -> Option<(Stat, &'a Acl)>,
        changes_since: impl Fn(Zxid) -> Vec<&'a Change>,
    ) -> CheckResult {
        match request {
            WatchRequest::Add { path, mode } => self.add(client, path, persistent_kind(*mode)),
            WatchRequest::Resume { path, mode, since } => {
                let changes = changes_since(*since);
                let missed_by = |identities: &[Identity]| {
                    events_of_persistent_watch(path, *mode, changes.iter().copied(), identities)
                };
                let Answer::Resumed { missed: received } = answer else {
                    return Err((
                        "WatchNotLost",
                        format!("{client:?} resumed a watch, but received {answer:?}"),
                    ));
                };
                self.add(client, path, persistent_kind(*mode));
                // The order of the events for the children of one node is not defined.
                let sorted = |mut events: Vec<WatchEvent>| {
                    events
                        .sort_by_key(|event| (event.zxid, event.path.as_str().to_owned(), event.kind as u8));
                    events
                };
                let received = sorted(received.clone());
                let missed = sorted(missed_by(identities));
                let all = |identity_prefixes| received != sorted(missed_by(identity_prefixes));
                if received != missed && identity_prefixes(identities, added).all(all) {
                    let what =
                        format!("{client:?} missed {missed:?} since {since}, but received {received:?}");
                    return Err(("WatchNotLost", what));
                }
            }
            WatchRequest::Remove { path, target } => {
                let kinds: &[Kind] = match target {
                    WatchTarget::Data => &[Kind::Data],
                    WatchTarget::Children => &[Kind::Child],
                    WatchTarget::Persistent => &[Kind::Persistent],
                    WatchTarget::PersistentRecursive => &[Kind::Recursive],
                    WatchTarget::Any => &[Kind::Data, Kind::Child, Kind::Persistent, Kind::Recursive],
                };
                for kind in kinds {
                    self.watching(client).watches.remove(&(path.as_str().to_owned(), *kind));
                }
            }
            WatchRequest::Restore { since, data, exist, child, persistent, recursive } => {
                for path in data {
                    if lookup(path.as_str()).is_some_and(|(stat, _)| stat.mzxid <= *since) {
                        self.add(client, path, Kind::Data);
                    }
                }
                for path in exist {
                    if lookup(path.as_str()).is_none() {
                        self.add(client, path, Kind::Data);
                    }
                }
                for path in child {
                    if lookup(path.as_str()).is_some_and(|(stat, _)| stat.pzxid <= *since) {
                        self.add(client, path, Kind::Child);
                    }
                }
                for path in persistent {
                    self.add(client, path, Kind::Persistent);
                }
                for path in recursive {
                    self.add(client, path, Kind::Recursive);
                }
                let late = std::mem::take(&mut self.watching(client).late);
                let received: BTreeSet<_> = late
                    .iter()
                    .filter(|event| event.zxid == Zxid::ZERO)
                    .map(|event| (event.path.as_str().to_owned(), event.kind as u8))
                    .collect();
                let missed_by = |identities: &[Identity]| {
                    let data = data.iter().map(|path| (path, WatchEventKind::DataChanged));
                    let exist = exist.iter().map(|path| (path, WatchEventKind::Created));
                    let child = child.iter().map(|path| (path, WatchEventKind::ChildrenChanged));
                    let missed = data.chain(exist).chain(child).filter_map(|(path, kind)| {
                        let (kind, acl) = match (kind, lookup(path.as_str())) {
                            (WatchEventKind::Created, None) => return None,
                            (_, None) => (WatchEventKind::Deleted, None),
                            (WatchEventKind::DataChanged, Some((stat, _))) if stat.mzxid <= *since => {
                                return None;
                            }
                            (WatchEventKind::ChildrenChanged, Some((stat, _))) if stat.pzxid <= *since => {
                                return None;
                            }
                            (kind, Some((_, acl))) => (kind, Some(acl)),
                        };
                        // Only a client that may read the node receives the event.
                        let notify = acl.is_none_or(|acl| acl.permits(Permissions::READ, identities));
                        notify.then(|| (path.as_str().to_owned(), kind as u8))
                    });
                    missed.collect::<BTreeSet<_>>()
                };
                let missed = missed_by(identities);
                if received != missed
                    && identity_prefixes(identities, added)
                        .all(|identity_prefixes| received != missed_by(identity_prefixes))
                {
                    let what = format!(
                        "after a reconnect, {client:?} had missed {missed:?}, but received {received:?}"
                    );
                    return Err(("WatchNotLost", what));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Records the events that each client must receive for these committed changes.
    pub(crate) fn expect<'a>(&mut self, changes: &[Change], identities: impl Fn(ClientId) -> &'a [Identity]) {
        for (client, watching) in &mut self.clients {
            if watching.watches.is_empty() {
                continue;
            }
            for change in changes {
                watching.expect(change, identities(*client));
            }
        }
    }

    /// Checks an event that was sent to a client.
    pub(crate) fn delivered(&mut self, client: ClientId, event: &WatchEvent) -> CheckResult {
        let watching = self.watching(client);
        let Some(place) = watching.expected.iter().position(|expected| expected == event) else {
            return Err((
                "WatchHasCause",
                format!("{client:?} receives {event:?}, which none of its watches explains"),
            ));
        };
        if let Some(earlier) = watching.expected.front().filter(|first| first.zxid < event.zxid) {
            return Err(("WatchOrder", format!("{client:?} receives {event:?} before {earlier:?}")));
        }
        watching.expected.remove(place);
        Ok(())
    }

    pub(crate) fn expects(&self, client: ClientId, event: &WatchEvent) -> bool {
        self.clients.get(&client).is_some_and(|watching| watching.expected.contains(event))
    }

    /// Records an event for a change that happened before the client connected.
    pub(crate) fn delivered_late(&mut self, client: ClientId, event: &WatchEvent) {
        self.watching(client).late.push(event.clone());
    }

    /// Checks that a client that is about to see the state at `zxid` has received all events up to that zxid.
    pub(crate) fn check_delivered(&self, client: ClientId, zxid: Zxid) -> CheckResult {
        let first = self.clients.get(&client).and_then(|watching| watching.expected.front());
        match first.filter(|event| event.zxid <= zxid) {
            Some(event) => Err((
                "WatchBeforeData",
                format!("{client:?} sees the state at {zxid}, but has not received {event:?}"),
            )),
            None => Ok(()),
        }
    }

    /// Checks that the server has sent all events up to `zxid`.
    pub(crate) fn check_all_delivered(&self, zxid: Zxid) -> CheckResult {
        self.clients.keys().try_for_each(|client| self.check_delivered(*client, zxid))
    }

    fn add(&mut self, client: ClientId, path: &RequestPath, kind: Kind) {
        self.watching(client).watches.insert((path.as_str().to_owned(), kind));
    }

    fn watching(&mut self, client: ClientId) -> &mut ClientWatches {
        self.clients.entry(client).or_default()
    }
}

impl ClientWatches {
    fn expect(&mut self, change: &Change, identities: &[Identity]) {
        let path = change.path.as_str();
        let (kind, parent_acl) = match &change.kind {
            ChangeKind::DataChanged => (WatchEventKind::DataChanged, None),
            ChangeKind::Created { parent_acl } => (WatchEventKind::Created, Some(parent_acl)),
            ChangeKind::Deleted { parent_acl } => (WatchEventKind::Deleted, Some(parent_acl)),
        };
        let mut notify = self.remove(path, Kind::Data);
        notify |= self.has(path, Kind::Persistent);
        notify |= ancestors(path).any(|ancestor| self.has(ancestor, Kind::Recursive));
        if kind == WatchEventKind::Deleted {
            notify |= self.remove(path, Kind::Child);
        }
        if notify {
            self.expect_event(change.zxid, kind, path, &change.acl, identities);
        }
        let parent = ancestors(path).nth(1);
        if let (Some(acl), Some(parent)) = (parent_acl, parent) {
            let notify = self.remove(parent, Kind::Child) | self.has(parent, Kind::Persistent);
            if notify {
                self.expect_event(change.zxid, WatchEventKind::ChildrenChanged, parent, acl, identities);
            }
        }
    }

    fn expect_event(
        &mut self,
        zxid: Zxid,
        kind: WatchEventKind,
        path: &str,
        acl: &Acl,
        identities: &[Identity],
    ) {
        if !acl.permits(Permissions::READ, identities) {
            return;
        }
        if let Ok(path) = path.parse() {
            self.expected.push_back(WatchEvent { zxid, kind, path });
        }
    }

    fn has(&self, path: &str, kind: Kind) -> bool {
        self.watches.contains(&(path.to_owned(), kind))
    }

    fn remove(&mut self, path: &str, kind: Kind) -> bool {
        self.watches.remove(&(path.to_owned(), kind))
    }
}

/// Returns the events that these changes cause for one persistent watch of a client with these identities.
pub(super) fn events_of_persistent_watch<'a>(
    path: &RequestPath,
    mode: WatchMode,
    changes: impl Iterator<Item = &'a Change>,
    identities: &[Identity],
) -> Vec<WatchEvent> {
    let mut alone = ClientWatches::default();
    alone.watches.insert((path.as_str().to_owned(), persistent_kind(mode)));
    for change in changes {
        alone.expect(change, identities);
    }
    alone.expected.into()
}

/// Returns the earlier versions of the list `identities`, oldest first: the list as it was before each of its last
/// `added` entries arrived.
fn identity_prefixes(identities: &[Identity], added: usize) -> impl Iterator<Item = &[Identity]> {
    let all = identities.len();
    (all.saturating_sub(added)..all).filter_map(|known| identities.get(..known))
}

fn persistent_kind(mode: WatchMode) -> Kind {
    match mode {
        WatchMode::Persistent => Kind::Persistent,
        WatchMode::PersistentRecursive => Kind::Recursive,
    }
}

/// Returns the path itself, its parent, and so on up to the root.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| match path.rfind('/') {
        _ if *path == "/" => None,
        Some(0) => Some("/"),
        Some(slash) => path.get(..slash),
        None => None,
    })
}

//! Helpers for the tests of this module: constructors for changes, a one-line format for events, and a naive model.

use std::collections::BTreeSet;

use crate::types::{
    Acl, Change, ChangeKind, ClientId, Permissions, WatchEvent, WatchEventKind, WatchMode, WatchTarget,
    ZnodePath, Zxid,
};

use super::Watches;

pub(super) const ANN: ClientId = ClientId::new(1);
pub(super) const BOB: ClientId = ClientId::new(2);

pub(super) fn path(text: &str) -> ZnodePath {
    ZnodePath::parse(text).unwrap()
}

pub(super) fn zxid(counter: u64) -> Zxid {
    Zxid::from_u64(counter)
}

fn parent_acl(text: &str) -> Acl {
    acl_of(path(text).parent_str().unwrap_or("/"))
}

/// Returns the ACL of a node. Nobody can read nodes with `secret` in their name.
pub(super) fn acl_of(text: &str) -> Acl {
    if path(text).name().contains("secret") { Acl::new([]) } else { Acl::open() }
}

pub(super) fn permits(acl: &Acl) -> bool {
    acl.permits(Permissions::READ, &[])
}

pub(super) fn created(at: u64, text: &str) -> Change {
    let kind = ChangeKind::Created { parent_acl: parent_acl(text) };
    Change { zxid: zxid(at), path: path(text), kind, acl: acl_of(text) }
}

pub(super) fn deleted(at: u64, text: &str) -> Change {
    let kind = ChangeKind::Deleted { parent_acl: parent_acl(text) };
    Change { zxid: zxid(at), path: path(text), kind, acl: acl_of(text) }
}

pub(super) fn data_set(at: u64, text: &str) -> Change {
    Change { zxid: zxid(at), path: path(text), kind: ChangeKind::DataChanged, acl: acl_of(text) }
}

pub(super) fn fire(watches: &mut Watches, changes: &[Change]) -> Vec<(ClientId, WatchEvent)> {
    fire_for(watches, changes, |_, acl| permits(acl))
}

/// Like [`fire`], with permissions that depend on the client.
pub(super) fn fire_for(
    watches: &mut Watches,
    changes: &[Change],
    mut permits: impl FnMut(ClientId, &Acl) -> bool,
) -> Vec<(ClientId, WatchEvent)> {
    let mut events = Vec::new();
    watches.fire(changes, &mut permits, &mut |clients, event| {
        events.extend(clients.iter().map(|client| (*client, event.clone())));
    });
    events
}

/// Formats events as lines such as `ann Created /a @3`.
pub(super) fn lines(events: &[(ClientId, WatchEvent)]) -> Vec<String> {
    events
        .iter()
        .map(|(client, event)| {
            let name = match *client {
                ANN => "ann".to_owned(),
                BOB => "bob".to_owned(),
                other => other.number().to_string(),
            };
            format!("{name} {:?} {} @{}", event.kind, event.path, event.zxid.as_u64())
        })
        .collect()
}

/// A kind of watch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Watch {
    Data,
    Child,
    Persistent,
    Recursive,
}

/// A naive implementation of ZooKeeper's rules over a set of (client, path, kind of watch).
#[derive(Default)]
pub(super) struct Model(pub(super) BTreeSet<(ClientId, String, Watch)>);

impl Model {
    pub(super) fn fire(&mut self, changes: &[Change]) -> Vec<(ClientId, WatchEvent)> {
        let mut events = Vec::new();
        for change in changes {
            let mut notify = |who: &BTreeSet<ClientId>, kind, path: &ZnodePath, acl: &Acl| {
                if permits(acl) {
                    for client in who.iter() {
                        events.push((*client, WatchEvent { zxid: change.zxid, kind, path: path.clone() }));
                    }
                }
            };
            let kind = match change.kind {
                ChangeKind::Created { .. } => WatchEventKind::Created,
                ChangeKind::Deleted { .. } => WatchEventKind::Deleted,
                ChangeKind::DataChanged => WatchEventKind::DataChanged,
            };
            let first = self.pass(&change.path, Watch::Data);
            notify(&first, kind, &change.path, &change.acl);
            if let ChangeKind::Deleted { .. } = change.kind {
                let second = self.pass(&change.path, Watch::Child);
                notify(&(&second - &first), kind, &change.path, &change.acl);
            }
            if let (ChangeKind::Created { parent_acl } | ChangeKind::Deleted { parent_acl }, Some(parent)) =
                (&change.kind, change.path.parent())
            {
                let third = self.pass(&parent, Watch::Child);
                notify(&third, WatchEventKind::ChildrenChanged, &parent, parent_acl);
            }
        }
        events
    }

    fn pass(&mut self, path: &ZnodePath, table: Watch) -> BTreeSet<ClientId> {
        let matches_path = |at: &str, watch: Watch| match watch {
            Watch::Data | Watch::Child => at == path.as_str() && watch == table,
            Watch::Persistent => at == path.as_str(),
            Watch::Recursive => table == Watch::Data && path.is_within(at),
        };
        let recipients = self
            .0
            .iter()
            .filter(|(_, at, watch)| matches_path(at, *watch))
            .map(|(client, ..)| *client)
            .collect();
        self.0.retain(|(_, at, watch)| *watch != table || at != path.as_str());
        recipients
    }

    pub(super) fn matching(&self, client: ClientId, path: &str, target: WatchTarget) -> Vec<Watch> {
        let is_selected = |watch: Watch| match target {
            WatchTarget::Children => watch == Watch::Child,
            WatchTarget::Data => watch == Watch::Data,
            WatchTarget::Persistent => watch == Watch::Persistent,
            WatchTarget::PersistentRecursive => watch == Watch::Recursive,
            WatchTarget::Any => true,
        };
        let here =
            self.0.iter().filter(|(who, at, watch)| *who == client && at == path && is_selected(*watch));
        here.map(|(.., watch)| *watch).collect()
    }
}

pub(super) fn register(watches: &mut Watches, client: ClientId, text: &str, watch: Watch) {
    let path = path(text);
    match watch {
        Watch::Data => watches.watch_data(client, &path),
        Watch::Child => watches.watch_children(client, &path),
        Watch::Persistent => watches.watch_persistently(client, &path, WatchMode::Persistent),
        Watch::Recursive => watches.watch_persistently(client, &path, WatchMode::PersistentRecursive),
    }
}

//! Details for operators, beyond the [`Status`](super::Status).

use crate::types::{ClientId, SessionId, ZnodePath};

use super::Peer;

/// How many sessions, ephemerals and watched paths are listed in one step.
const PAGE: usize = 1_000;

/// A path counts as one item of a [`PAGE`], plus one item for every `BYTES_PER_ITEM` bytes of its length.
const BYTES_PER_ITEM: usize = 64;

/// How much detail an inspection has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Detail {
    /// Only counts and sizes. Cheap.
    Counts,
    /// Counts and sizes, plus lists of sessions and watches. The lists are built in several steps. Their memory use is
    /// proportional to their length.
    Lists,
    /// Like `Lists`, but omits paths below a node that is not world-readable, and ephemerals that are not world-readable themselves.
    PublicLists,
}

/// Details about the data, sessions and watches of a server.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Inspection {
    /// The approximate size of the names and the data of all nodes, in bytes.
    pub data_size: u64,
    /// The number of ephemeral nodes.
    pub ephemerals: u64,
    /// The number of sessions with ephemeral nodes.
    pub ephemeral_owners: u64,
    /// All sessions, in order. Empty unless lists were requested.
    pub sessions: Vec<SessionReport>,
    /// The watches of this server's clients, in the order of the clients. Empty unless lists were requested.
    pub watches: Vec<WatchReport>,
}

/// The details of one session.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SessionReport {
    /// The id of the session.
    pub session: SessionId,
    /// The negotiated timeout in milliseconds.
    pub timeout_millis: u32,
    /// Whether its client is attached to this server.
    pub is_attached: bool,
    /// Its ephemeral nodes. Sorted by [`inspect`](Peer::inspect), but not by [`list_more`](Peer::list_more).
    pub ephemerals: Vec<ZnodePath>,
}

/// The watches of one client of this server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WatchReport {
    /// The client's session.
    pub session: SessionId,
    /// The watched paths, in order.
    pub paths: Vec<ZnodePath>,
}

/// The position at which the lists of an inspection continue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListCursor {
    place: ListPosition,
    /// Whether to omit paths below a node that is not world-readable.
    is_public: bool,
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum ListPosition {
    /// In the list of sessions: after the given one, or at the start if there is none.
    Sessions(Option<SessionId>),
    /// In the list of this session's ephemerals: after the given one, or at the start if there is none.
    Ephemerals(SessionId, Option<u32>),
    /// In the list of clients with watches: after the given one, or at the start if there is none.
    Watches(Option<ClientId>),
    /// In the list of this client's watches: after the given path, or at the start if there is none.
    Paths(ClientId, Option<ZnodePath>),
}

impl ListCursor {
    /// Returns the start of the lists, or `None` if `detail` has no lists.
    #[must_use]
    pub fn start(detail: Detail) -> Option<Self> {
        let is_public = detail == Detail::PublicLists;
        (detail != Detail::Counts).then_some(Self { place: ListPosition::Sessions(None), is_public })
    }
}

/// # Details for operators
impl Peer {
    /// Returns the details in one step. Use [`list_more`](Self::list_more) to build long lists in several steps.
    /// Returns `None` while the peer [is loading](Self::is_loading).
    #[must_use]
    pub fn inspect(&self, detail: Detail) -> Option<Inspection> {
        let tree = &self.state()?.tree;
        let mut inspection = Inspection {
            data_size: tree.approximate_data_size(),
            ephemerals: tree.ephemeral_count() as u64,
            ephemeral_owners: tree.ephemeral_owners().len() as u64,
            ..Inspection::default()
        };
        let mut cursor = ListCursor::start(detail);
        while let Some(from) = cursor {
            cursor = self.list_more(&mut inspection, from);
        }
        for report in inspection.sessions.iter_mut() {
            report.ephemerals.sort_unstable();
        }
        Some(inspection)
    }

    /// Adds the next part of the lists. Returns the position to continue at, or `None` after the last part. Each entry
    /// shows the state at the time it was added, since the server does other work between two parts. Ephemerals are not
    /// sorted.
    #[must_use]
    pub fn list_more(&self, inspection: &mut Inspection, from: ListCursor) -> Option<ListCursor> {
        let ListCursor { place, is_public } = from;
        let is_shown = |path: &ZnodePath| !is_public || self.core.state.tree.is_public(path.as_str());
        // The owner of a node is part of its `Stat`, which needs the same permission as the names of its children.
        let is_owner_shown =
            |path: &ZnodePath| !is_public || self.core.state.tree.is_public(&format!("{path}/"));
        let cost = |path: &ZnodePath| 1 + path.as_str().len() / BYTES_PER_ITEM;
        let mut place = Some(place);
        let mut left = PAGE;
        // Each iteration uses one unit of the page. `left > 1` leaves room for at least one path after that.
        while left > 1
            && let Some(at) = place
        {
            left -= 1;
            place = match at {
                ListPosition::Sessions(after) => match self.core.state.sessions.next_after(after) {
                    Some((session, known)) => {
                        inspection.sessions.push(SessionReport {
                            session,
                            timeout_millis: known.timeout_millis(),
                            is_attached: self.clients.of_session(session).is_some(),
                            ephemerals: Vec::new(),
                        });
                        Some(ListPosition::Ephemerals(session, None))
                    }
                    None => Some(ListPosition::Watches(None)),
                },
                ListPosition::Ephemerals(session, after) => {
                    let (paths, next) = self.core.state.tree.ephemerals_page(session, after, left);
                    left = left.saturating_sub(paths.iter().map(cost).sum());
                    if let Some(report) = inspection.sessions.last_mut() {
                        report.ephemerals.extend(paths.into_iter().filter(is_owner_shown));
                    }
                    Some(next.map_or(ListPosition::Sessions(Some(session)), |next| {
                        ListPosition::Ephemerals(session, Some(next))
                    }))
                }
                ListPosition::Watches(after) => {
                    self.clients.watches().next_client_after(after).map(|client| {
                        if let Some(session) = self.clients.session_of(client) {
                            inspection.watches.push(WatchReport { session, paths: Vec::new() });
                        }
                        ListPosition::Paths(client, None)
                    })
                }
                ListPosition::Paths(client, after) => {
                    let mut rest = self.clients.watches().paths_after(client, after.as_ref());
                    let mut paths = Vec::new();
                    while left > 0
                        && let Some(path) = rest.next()
                    {
                        left = left.saturating_sub(cost(path));
                        paths.push(path.clone());
                    }
                    let last = if rest.next().is_some() { paths.last().cloned() } else { None };
                    if let Some(report) = inspection.watches.last_mut() {
                        report.paths.extend(paths.into_iter().filter(is_shown));
                    }
                    Some(last.map_or(ListPosition::Watches(Some(client)), |last| {
                        ListPosition::Paths(client, Some(last))
                    }))
                }
            };
        }
        place.map(|place| ListCursor { place, is_public })
    }
}

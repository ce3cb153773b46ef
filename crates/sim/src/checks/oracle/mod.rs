//! Compares each reply and each watch event with the expected one.
//!
//! | part | contents |
//! |---|---|
//! | `reference` | replays the committed transactions in a simple tree |
//! | `writes`, `ownership`, `unnumbered` | the answers to writes, and who may make them |
//! | `watch_oracle` | the events that servers send |
//! | `stream_items`, `subtree_items` | the items that a client's streams yield |

mod ownership;
mod reference;
mod stream_items;
mod subtree_items;
mod unnumbered;
mod watch_oracle;
mod writes;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;

use quorate::client::{NodeData, SubtreeItem, WatchItem};
use quorate::peer::{
    Answer, Delivery, DeliveryBatch, Input, Limits, Output, ReadLevel, Reply, Request, Status, WatchRequest,
};
use quorate::types::{
    Caller, ClientId, Condition, Conditions, ErrorCode, Query, ReadResult, ServerId, SessionId, Time,
    WatchEvent, Write, ZnodePath, Zxid,
};

use crate::Failure;
use crate::checks::{Checker, Cluster, Coverage, ServerEvent};
use ownership::Ownership;
use reference::ReferenceHistory;
use unnumbered::UnnumberedWrites;
use watch_oracle::WatchOracle;
use writes::check_write;

pub(crate) use stream_items::StreamItems;
pub(crate) use subtree_items::SubtreeItems;
pub(crate) use unnumbered::{UNNUMBERED_NODE, WriteId};

/// A check of every reply and every watch event that clients receive. It replays the committed transactions in a tree
/// that keeps every version, and compares each whole reply with the state at its zxid.
///
/// It finds writes that are not linearizable, reads that mix several states, and watch events that arrive after the client
/// has already seen the change.
#[derive(Clone)]
pub(crate) struct Oracle {
    /// The maximum number of outstanding requests per client.
    max_requests: usize,
    state: Arc<Mutex<OracleState>>,
}

struct OracleState {
    reference: ReferenceHistory,
    servers: BTreeMap<ServerId, Replica>,
    owners: Ownership,
    unnumbered: UnnumberedWrites,
    counters: OracleCounters,
}

/// The numbers of replies and watch events that the oracle has checked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct OracleCounters {
    /// Reads whose whole answer was compared.
    pub reads: u64,
    /// Writes whose answer was compared.
    pub writes: u64,
    /// Watch events that were expected and delivered.
    pub events: u64,
}

/// The expected state of one server.
#[derive(Default)]
struct Replica {
    applied: Zxid,
    clients: BTreeMap<ClientId, ConnectedClient>,
    /// The clients that have disconnected during the current turn of the server's event loop.
    disconnected: BTreeSet<ClientId>,
    watches: WatchOracle,
}

struct ConnectedClient {
    caller: Caller,
    /// The unanswered requests with their tags, in the order of their arrival.
    requests: VecDeque<(u64, Request)>,
    /// For the tag of each pending sync or linearizable read: the minimum zxid that the reply must show.
    min_zxid: BTreeMap<u64, Zxid>,
}

impl ConnectedClient {
    /// Returns how many requests wait for an answer. Heartbeats do not count.
    fn waiting(&self) -> usize {
        self.requests.iter().filter(|(_, request)| *request != Request::Heartbeat).count()
    }
}

impl Oracle {
    pub(crate) fn new(limits: &Limits, coverage: Coverage) -> Self {
        let state = OracleState {
            reference: ReferenceHistory::new(coverage),
            servers: BTreeMap::new(),
            owners: Ownership::default(),
            unnumbered: UnnumberedWrites::default(),
            counters: OracleCounters::default(),
        };
        Self { max_requests: limits.requests_per_client, state: Arc::new(Mutex::new(state)) }
    }

    /// Handles the end of the server's process: no client is connected to it any more.
    pub(crate) fn down(&self, server: ServerId) {
        let mut state = self.state.lock();
        state.servers.remove(&server);
        state.owners.down(server);
    }

    pub(crate) fn counters(&self) -> OracleCounters {
        self.state.lock().counters
    }

    /// Returns how many requests wait at a server.
    pub(crate) fn unanswered(&self, server: ServerId) -> usize {
        let state = self.state.lock();
        let clients = state.servers.get(&server).into_iter().flat_map(|replica| replica.clients.values());
        clients.map(|client| client.requests.len()).sum()
    }

    /// Checks the next item that a program reads from a watch stream.
    pub(crate) fn stream_item(&self, stream: &mut StreamItems, item: &WatchItem) -> Result<(), String> {
        stream.check(item, &self.state.lock().reference)
    }

    /// Checks the next item that a program reads from a subtree, whose client has seen the state at `seen`.
    pub(crate) fn subtree_item(
        &self,
        subtree: &mut SubtreeItems,
        item: &SubtreeItem,
        seen: Zxid,
    ) -> Result<(), String> {
        subtree.check(item, seen, &self.state.lock().reference)
    }

    /// Checks the next view of a mirror, which must show a moment in this range of zxids.
    pub(crate) fn mirror_view(
        &self,
        mirror: &mut SubtreeItems,
        view: &BTreeMap<ZnodePath, NodeData>,
        range: (Zxid, Zxid),
    ) -> Result<(), String> {
        mirror.check_view(view, range, &self.state.lock().reference)
    }

    /// Returns whether a subtree still owes an item up to `end`.
    pub(crate) fn is_subtree_behind(&self, subtree: &SubtreeItems, end: Zxid) -> bool {
        subtree.is_behind(end, &self.state.lock().reference)
    }

    /// Registers the next write of a client without request numbers.
    pub(crate) fn next_unnumbered_write(&self) -> WriteId {
        self.state.lock().unnumbered.next()
    }

    /// Checks the reply that such a client has received for a write.
    pub(crate) fn unnumbered_reply(&self, id: WriteId, reply: &Reply) -> CheckResult {
        self.state.lock().unnumbered.answered(id, reply)
    }

    pub(crate) fn input(&self, server: ServerId, input: &Input) {
        let mut state = self.state.lock();
        let OracleState { servers, owners, reference, .. } = &mut *state;
        let replica = servers.entry(server).or_default();
        match input {
            Input::Connect(client, request) => {
                owners.session_requested(server, *client, request.resume.map(|(session, _)| session));
                let caller = Caller { session: SessionId::NONE, identities: request.identities.clone() };
                let state = ConnectedClient { caller, requests: VecDeque::new(), min_zxid: BTreeMap::new() };
                replica.clients.insert(*client, state);
            }
            Input::Request(request) => {
                if let Some(client) = replica.clients.get_mut(&request.client) {
                    if asks_for_latest(&request.request) {
                        client.min_zxid.insert(request.tag, reference.last_up_to(Zxid::MAX));
                    }
                    match &request.request {
                        Request::AddIdentity(identity) => client.caller.identities.push(identity.clone()),
                        Request::Authenticate(credentials) => {
                            client.caller.identities.push(credentials.identity());
                        }
                        _ => {}
                    }
                    client.requests.push_back((request.tag, request.request.clone()));
                }
            }
            Input::Disconnect(client) => {
                owners.disconnected(server, *client);
                replica.forget(*client);
            }
            _ => {}
        }
    }

    /// Handles the end of a turn of the server's event loop. The server has now applied everything up to
    /// `status.applied`. A watch event is expected only if the client's current identities may read the node.
    pub(crate) fn applied(&self, at: Time, status: &Status, checker: &Checker) {
        if status.has_pending_events {
            // Postpone the check until the turn in which the server sends the pending watch events. Replies are still
            // checked as they are sent, in `output`.
            return;
        }
        let server = status.server;
        let zxid = status.applied;
        let max = self.max_requests;
        self.check(at, server, checker, |replica, reference, cluster, owners, _| {
            replica.disconnected.clear();
            replica.advance(server, zxid, reference, cluster)?;
            replica.watches.check_all_delivered(zxid)?;
            owners.applied(server, zxid)?;
            reference.check_counts(zxid, status.znodes, status.sessions)?;
            match replica
                .clients
                .iter()
                .find(|(_, client)| client.requests.len() > max && client.waiting() > max)
            {
                Some((client, _)) => {
                    Err(("BoundedQueues", format!("{client:?} has more than {max} requests waiting")))
                }
                None => Ok(()),
            }
        });
    }

    pub(crate) fn output(&self, at: Time, server: ServerId, output: &Output, checker: &Checker) {
        match output {
            Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(Reply { zxid, .. }))) => {
                checker.handle_event(at, server, &ServerEvent::Shown(*zxid))
            }
            Output::Deliver(_, DeliveryBatch::Events(events)) => {
                for WatchEvent { zxid, .. } in events.iter() {
                    checker.handle_event(at, server, &ServerEvent::Shown(*zxid));
                }
            }
            Output::Deliver(..) => {}
            _ => return,
        }
        self.check(at, server, checker, |replica, reference, cluster, owners, counters| {
            match output {
                Output::Deliver(_, DeliveryBatch::One(Delivery::Connected(connected))) => {
                    if let Some(client) = replica.clients.get_mut(&connected.client) {
                        client.caller.session = connected.session;
                    }
                    return owners.session_given(server, connected.client, connected.session);
                }
                Output::Deliver(_, DeliveryBatch::One(Delivery::Reply(reply))) => {
                    let replica = &mut *replica;
                    let counters = &mut *counters;
                    return replica.check_reply(server, reply, reference, cluster, counters);
                }
                Output::Deliver(client, DeliveryBatch::Events(events)) => {
                    for event in events.iter() {
                        counters.events += 1;
                        replica.check_event(server, *client, event, reference, cluster)?;
                    }
                }
                Output::Deliver(client, DeliveryBatch::One(Delivery::Closed(_))) => {
                    owners.disconnected(server, *client);
                    replica.forget(*client);
                }
                _ => {}
            }
            Ok(())
        });
    }

    fn check(
        &self,
        at: Time,
        server: ServerId,
        checker: &Checker,
        check: impl FnOnce(
            &mut Replica,
            &ReferenceHistory,
            &Cluster,
            &mut Ownership,
            &mut OracleCounters,
        ) -> CheckResult,
    ) {
        let mut state = self.state.lock();
        let OracleState { reference, servers, owners, unnumbered, counters } = &mut *state;
        let replica = servers.entry(server).or_default();
        let checked = checker.with_cluster(|cluster| {
            reference.replay(&cluster.ghost)?;
            let news = reference.after_first(owners.checked());
            unnumbered.committed(news)?;
            owners.committed(news, &cluster.keeping_epochs)?;
            check(replica, reference, cluster, owners, counters)
        });
        drop(state);
        if let Err((invariant, what)) = checked {
            checker.fail(Failure::Violated { at, invariant, what: format!("S{server}: {what}") });
        }
    }
}

type CheckResult = Result<(), (&'static str, String)>;

impl Replica {
    fn forget(&mut self, client: ClientId) {
        if self.clients.remove(&client).is_some() {
            self.disconnected.insert(client);
        }
        self.watches.forget(client);
    }

    /// Advances to the state at `zxid`, and expects the watch events of all transactions up to it.
    fn advance(
        &mut self,
        server: ServerId,
        zxid: Zxid,
        reference: &ReferenceHistory,
        cluster: &Cluster,
    ) -> CheckResult {
        if zxid <= self.applied {
            return Ok(());
        }
        if self.watches.is_empty() {
            self.applied = self.applied.max(reference.last_up_to(zxid));
        }
        for entry in reference.between(self.applied, zxid) {
            let clients = &self.clients;
            let identities =
                |client| clients.get(&client).map_or(&[][..], |client| &client.caller.identities);
            self.watches.expect(&entry.changes, identities);
            self.applied = entry.zxid;
        }
        // The committed sequence may not reach `zxid` yet, but the server's own log must.
        let is_logged = cluster.servers.get(&server).is_some_and(|view| view.requested.covers(zxid));
        if self.applied < zxid && !is_logged {
            return Err(("Integrity", format!("shows the state at {zxid}, which it does not have")));
        }
        Ok(())
    }

    fn check_reply(
        &mut self,
        server: ServerId,
        reply: &Reply,
        reference: &ReferenceHistory,
        cluster: &Cluster,
        counters: &mut OracleCounters,
    ) -> CheckResult {
        let Some(client) = self.clients.get_mut(&reply.client) else { return Ok(()) };
        // Local reads and heartbeats are answered at once, not in order.
        let local = |request: &Request| {
            matches!(
                request,
                Request::Read { level: ReadLevel::Local, .. }
                    | Request::Query(_, ReadLevel::Local)
                    | Request::Heartbeat
            )
        };
        let Some(place) = client.requests.iter().position(|(tag, _)| *tag == reply.tag) else {
            return Err(("ClientOrder", format!("#{} is answered, but was not requested", reply.tag)));
        };
        let earlier =
            client.requests.iter().take(place).find(|(_, request)| !local(request)).map(|(tag, _)| *tag);
        let Some((_, request)) = client.requests.remove(place) else { return Ok(()) };
        if let Some(due) = earlier
            && !local(&request)
        {
            return Err(("ClientOrder", format!("#{} is answered before #{due}", reply.tag)));
        }
        let is_server_refusal =
            reply.result.as_ref().is_err_and(|refusal| SERVER_REFUSALS.contains(&refusal.code));
        let min_zxid = client
            .min_zxid
            .remove(&reply.tag)
            .filter(|min_zxid| reply.zxid < *min_zxid && !is_server_refusal);
        if let Some(min_zxid) = min_zxid {
            let what =
                format!("{request:?} shows {}, but {min_zxid} was committed before the request", reply.zxid);
            return Err(("LatestShown", what));
        }
        // The client may have added identities after it sent the request. The server may or may not have used these
        // identities when it executed the request.
        let later = client.requests.iter().skip(place);
        let added = later
            .filter(|(_, request)| matches!(request, Request::AddIdentity(_) | Request::Authenticate(_)))
            .count();
        let caller = client.caller.clone();
        let (request, conditions) = request.split_conditions();
        match &request {
            // A write with a condition that belongs to no operation is refused without a transaction.
            Request::Write { .. } if reply.result.is_err() && conditions.of(u32::MAX as usize).is_some() => {}
            Request::Write { write, .. } if is_command(write, &conditions) => {
                counters.writes += 1;
                let is_executed = reference.at(reply.zxid).is_some_and(|entry| {
                    entry.session == caller.session && entry.outcome.as_ref().is_none_or(Result::is_ok)
                });
                if reply.result.is_ok() && !is_executed {
                    return Err((
                        "AckedIsCommitted",
                        format!("a command is answered at {}, but is not there", reply.zxid),
                    ));
                }
                self.advance(server, reply.zxid, reference, cluster)?;
            }
            Request::Write { write, .. } => {
                counters.writes += 1;
                let executed = reference.executed_alternative(write, &conditions, reply)?;
                let (write, conditions) =
                    executed.as_ref().map_or((write, &conditions), |(write, conditions)| (write, conditions));
                let plain =
                    (!conditions.is_empty()).then(|| reference.without_puts(write, conditions, reply));
                let write = plain.as_ref().unwrap_or(write);
                check_write(caller.session, write, reply, reference)?;
                if !is_server_refusal && !reference.check_condition(write, conditions, reply.zxid)? {
                    reference.check_outcome(caller.session, &caller.identities, added, write, reply.zxid)?;
                }
                if reply.result.is_ok() {
                    reference.check_bounds(write, conditions, reply.zxid)?;
                    reference.check_permission(&caller.identities, write, reply.zxid)?;
                }
                self.advance(server, reply.zxid, reference, cluster)?;
            }
            Request::Read { read, watch, level } => {
                // A local read does not wait for earlier requests, so the client may already have seen a later state.
                let may_be_stale = *level == ReadLevel::Local && !watch;
                if reply.zxid < self.applied && !may_be_stale {
                    let what = format!(
                        "{read:?} was answered at {}, but {} was already applied",
                        reply.zxid, self.applied
                    );
                    return Err(("ReadOrder", what));
                }
                self.advance(server, reply.zxid, reference, cluster)?;
                // The server itself refused the read, for example by throttling, so there is no result to compare with the tree.
                if is_server_refusal {
                    return self.watches.check_delivered(reply.client, reply.zxid.min(self.applied));
                }
                let Some(found) = reference.read(&caller, reply.zxid, read) else { return Ok(()) };
                let same = match (&reply.result, &found) {
                    (Ok(Answer::Found(shown)), Ok(found)) => shown == found,
                    (Err(refusal), Err(code)) => refusal.code == *code,
                    (Err(refusal), Ok(ReadResult::Ephemerals(paths))) => {
                        let len: usize = paths.iter().map(|path| path.as_str().len()).sum();
                        refusal.code == ErrorCode::TooExpensive && len > LONG_LIST
                    }
                    _ => false,
                };
                if !same {
                    let what = format!(
                        "{read:?} at {} shows {:?}, but the committed history has {found:?}",
                        reply.zxid, reply.result
                    );
                    return Err(("ReadsHistory", what));
                }
                counters.reads += 1;
                if *watch {
                    self.watches.read(reply.client, read, &found);
                }
            }
            Request::Query(query @ Query::Entries { .. }, _) if !is_server_refusal => {
                self.advance(server, reply.zxid, reference, cluster)?;
                reference.check_entries(&caller, query, reply)?;
                counters.reads += 1;
            }
            Request::Watch(watch) => {
                self.advance(server, reply.zxid, reference, cluster)?;
                if let Ok(answer) = &reply.result
                    && !matches!(answer, Answer::Compacted { .. })
                {
                    let lookup = |path: &str| reference.lookup(path, self.applied);
                    let changes_since = |since| {
                        let entries = reference.between(since, self.applied).iter();
                        entries.flat_map(|entry| &entry.changes).collect()
                    };
                    let all = &caller.identities;
                    let client = reply.client;
                    self.watches.request_answered(
                        client,
                        (all, added),
                        watch,
                        answer,
                        lookup,
                        changes_since,
                    )?;
                }
            }
            _ => {}
        }
        self.watches.check_delivered(reply.client, reply.zxid.min(self.applied))
    }

    fn check_event(
        &mut self,
        server: ServerId,
        client: ClientId,
        event: &WatchEvent,
        reference: &ReferenceHistory,
        cluster: &Cluster,
    ) -> CheckResult {
        self.advance(server, event.zxid, reference, cluster)?;
        if self.disconnected.contains(&client) {
            // The client has disconnected and receives nothing. Its server may have begun to send the event before the
            // client disconnected.
            return Ok(());
        }
        if self.is_restoring(client) && !self.watches.expects(client, event) {
            // The server found this change when it restored the client's watches. The change was made before this
            // connection was opened.
            self.watches.delivered_late(client, event);
            return Ok(());
        }
        self.watches.delivered(client, event)
    }

    /// Returns whether the client has asked to restore watches. It may then receive events for changes that happened
    /// while it was disconnected.
    fn is_restoring(&self, client: ClientId) -> bool {
        self.clients.get(&client).is_some_and(|client| {
            let restores = |request: &_| matches!(request, Request::Watch(WatchRequest::Restore { .. }));
            client.requests.iter().any(|(_, request)| restores(request))
        })
    }
}

fn is_command(write: &Write, conditions: &Conditions) -> bool {
    let last = if let Write::Multi(writes) = write { writes.len().saturating_sub(1) } else { 0 };
    conditions.of(last) == Some(Condition::Command)
}

/// Returns whether a request waits until its server has applied everything that was committed when the request arrived.
const fn asks_for_latest(request: &Request) -> bool {
    matches!(
        request,
        Request::Sync
            | Request::Read { level: ReadLevel::Linearizable, .. }
            | Request::Query(_, ReadLevel::Linearizable)
    )
}

/// A server may refuse to list ephemerals if their paths add up to more bytes than this, depending on its limits.
const LONG_LIST: usize = 1 << 20;

/// The error codes of refusals that come from the server itself, not from the tree.
const SERVER_REFUSALS: [ErrorCode; 7] = [
    ErrorCode::SessionExpired,
    ErrorCode::SessionMoved,
    ErrorCode::Throttled,
    ErrorCode::TooManyWatches,
    ErrorCode::DiskFull,
    ErrorCode::NotReadOnly,
    ErrorCode::Unimplemented,
];

#[cfg(test)]
mod tests;

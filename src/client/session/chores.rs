//! Chores: the requests that a client makes by itself, mainly to restore its state on a new connection.

use std::collections::BTreeSet;

use super::super::ClientError;
use super::super::queued_call::WatchStart;
use super::super::subscription::Subscription;
use super::super::watch::OneShotKind;
use super::{CallBody, ClientSession, DriverAction, PendingCall, take_missed, watched_by};

use crate::peer::{Answer, Reply, Request, WatchRequest};
use crate::types::{
    Credentials, NumberedRequest, Refusal, RequestPath, WatchTarget, Write, WriteResult, Zxid,
};

/// Servers keep the answer to a write until a later write of the session acknowledges it. If more than this many
/// answers are unacknowledged and no write is pending, the client sends an empty write to acknowledge them.
const MAX_KEPT_ANSWERS: u64 = 16;

/// The maximum total size of the paths in one [`WatchRequest::Restore`], in bytes. ZOOKEEPER-706: a client that put all
/// its watches into one request was disconnected by the server, again and again.
const RESTORE_BYTES: usize = 128 << 10;

/// A request that the client makes by itself.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Chore {
    Authenticate(Credentials),
    Restore(WatchRequest),
    Resume(u64),
    Add(u64),
    Remove {
        path: RequestPath,
        target: WatchTarget,
    },
    /// An empty write. It acknowledges all answers to earlier writes, so that the servers need not keep them any
    /// longer.
    Acknowledge,
}

impl ClientSession {
    /// Queues the chores that restore the identities and watches of the previous connection. They are sent before any
    /// call.
    pub(super) fn restore_connection(&mut self) {
        self.chores.clear();
        self.chores.extend(self.credentials.iter().cloned().map(Chore::Authenticate));
        self.restore_one_shots();
        let added_by_call: BTreeSet<u64> = self
            .calls
            .iter()
            .filter_map(|call| if let CallBody::Subscribe { id, .. } = call.body { Some(id) } else { None })
            .collect();
        self.chores
            .extend(self.subscriptions.ids().filter(|id| !added_by_call.contains(id)).map(Chore::Resume));
        self.restoring = self.chores.len();
    }

    /// Queues an acknowledgement if more than `MAX_KEPT_ANSWERS` received answers are unacknowledged. Does nothing
    /// while a write is pending, because writes carry acknowledgements themselves.
    pub(super) fn acknowledge(&mut self) {
        let mut chores = self.chores.iter().chain(self.chores_sent.values());
        let is_queued = chores.any(|chore| *chore == Chore::Acknowledge);
        if self.answers - self.acknowledged > MAX_KEPT_ANSWERS && !is_queued && !self.has_pending_write() {
            self.chores.push_back(Chore::Acknowledge);
        }
    }

    /// Returns whether a write is pending. If so, an empty write must not be sent: it would have a larger request id,
    /// but could overtake the pending write.
    fn has_pending_write(&self) -> bool {
        self.calls.iter().any(|call| call.number.is_some())
    }

    /// Counts the answer to a write. `acknowledges` is the number of earlier answers that the write acknowledged. This
    /// number is ignored if the write was refused, because the servers may not have processed the acknowledgement.
    pub(super) fn count_answer(&mut self, acknowledges: u64, result: &Result<Answer, Refusal>) {
        if result.is_ok() {
            self.acknowledged = self.acknowledged.max(acknowledges);
        }
        let results =
            if let Ok(Answer::Written(WriteResult::Multi(results))) = result { results.len() } else { 0 };
        self.answers += 1 + results as u64;
    }

    /// Returns the request of a chore, or `None` if it is no longer needed.
    pub(super) fn request_of_chore(&mut self, chore: &Chore) -> Option<Request> {
        Some(match chore {
            Chore::Authenticate(credentials) => Request::Authenticate(credentials.clone()),
            Chore::Restore(restore) => Request::Watch(restore.clone()),
            Chore::Acknowledge if self.has_pending_write() => return None,
            Chore::Acknowledge => {
                let id = self.next_write;
                self.next_write = id.next();
                let number = Some(NumberedRequest { id, acknowledged_below: id });
                Request::Write { write: Write::Multi(Vec::new()), number }
            }
            Chore::Resume(id) | Chore::Add(id) => {
                let Some(subscription) = self.subscriptions.get_mut(*id) else {
                    // The stream was dropped: there is one fewer chore to wait for.
                    let waited_for = usize::from(matches!(chore, Chore::Resume(_)));
                    self.restoring = self.restoring.saturating_sub(waited_for);
                    return None;
                };
                let start = match chore {
                    Chore::Resume(_) => WatchStart::After(subscription.since()),
                    _ => WatchStart::Now,
                };
                Request::Watch(watch_request(subscription, start))
            }
            Chore::Remove { path, target } => {
                if self.is_watched(*target, path) {
                    return None;
                }
                Request::Watch(WatchRequest::Remove { path: path.clone(), target: *target })
            }
        })
    }

    /// Returns whether this server-side watch is still needed, or may be needed by a read in flight. In the second
    /// case, marks the read, so that the watch is removed later if the read fails.
    fn is_watched(&mut self, target: WatchTarget, path: &RequestPath) -> bool {
        if self.one_shots.has(target, path) || self.subscriptions.has(target, path) {
            return true;
        }
        let shares = |call: &&mut PendingCall| match &call.body {
            CallBody::Request(Request::Read { read, watch: true, .. }) => {
                watched_by(read) == Some((target, path))
            }
            _ => false,
        };
        let under_way = self.calls.iter_mut().take(self.sent).rfind(shares);
        if let Some(read) = under_way {
            read.unwatch = true;
            return true;
        }
        false
    }

    pub(super) fn chore_done(&mut self, chore: Chore, reply: &mut Reply) -> DriverAction {
        let restores = matches!(chore, Chore::Authenticate(_) | Chore::Restore(_) | Chore::Resume(_));
        if restores {
            self.restoring = self.restoring.saturating_sub(1);
        }
        let missed = take_missed(reply);
        match (chore, &reply.result) {
            (Chore::Acknowledge, Ok(_)) => self.acknowledged = self.answers,
            (Chore::Acknowledge | Chore::Remove { .. } | Chore::Authenticate(_), _)
            | (Chore::Restore(_), Ok(_)) => {}
            (Chore::Restore(_), Err(refusal)) => self.one_shots.fail(&ClientError::Refused(*refusal)),
            (Chore::Resume(id) | Chore::Add(id), Err(_)) => {
                // The server refused to register the watch again. End the stream, so that its reader notices.
                if let Some(subscription) = self.subscriptions.remove(id) {
                    subscription.end();
                }
            }
            (Chore::Resume(id), Ok(Answer::Compacted { .. })) => self.chores.push_front(Chore::Add(id)),
            (Chore::Add(id), Ok(_)) => {
                self.subscription(id, |subscription| subscription.restarted(reply.zxid))
            }
            (Chore::Resume(id), Ok(_)) => {
                self.subscription(id, |subscription| match missed {
                    Some(missed) => subscription.resumed(missed, reply.zxid),
                    None => subscription.restarted(reply.zxid),
                });
            }
        }
        DriverAction::Continue
    }

    fn restore_one_shots(&mut self) {
        let mut paths: [Vec<RequestPath>; 3] = Default::default();
        let mut bytes = 0;
        let mut waiting = self.one_shots.restore().into_iter().peekable();
        while let Some((kind, path)) = waiting.next() {
            bytes += path.as_str().len() + size_of::<RequestPath>();
            let [data, exist, child] = &mut paths;
            match kind {
                OneShotKind::Data => data.push(path),
                OneShotKind::Exist => exist.push(path),
                OneShotKind::Child => child.push(path),
            }
            let next = waiting.peek().map_or(RESTORE_BYTES, |(_, path)| path.as_str().len());
            if bytes + next >= RESTORE_BYTES {
                let [data, exist, child] = std::mem::take(&mut paths);
                self.chores.push_back(Chore::Restore(WatchRequest::Restore {
                    since: self.events_through,
                    data,
                    exist,
                    child,
                    persistent: Vec::new(),
                    recursive: Vec::new(),
                }));
                bytes = 0;
            }
        }
    }
}

/// Returns the request that registers a persistent watch. A new watch is resumed too, because the server reports changes
/// of permissions only to clients that resume watches.
pub(super) fn watch_request(subscription: &Subscription, start: WatchStart) -> WatchRequest {
    let path = subscription.path.clone();
    let mode = subscription.mode;
    match start {
        WatchStart::Now => WatchRequest::Resume { path, mode, since: Zxid::MAX },
        WatchStart::After(since) => WatchRequest::Resume { path, mode, since },
    }
}

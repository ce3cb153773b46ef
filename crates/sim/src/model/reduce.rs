//! State-space and partial-order reduction. The search skips messages that have no effect, equivalent orderings of events,
//! and servers that no longer matter.

use quorate::types::Lane;
use quorate::zab::{Body, ZabRole};

use super::replica::Input;
use super::search::{Model, Violation, get, set};
use super::zab::{
    CHANGES, COUNTERS, CRASHES, CUT, Event, FOLLOWS, GHOST, LEADS, LOSSES, OVERTAKINGS, PARTITIONS,
    PROPOSALS, REPEATS, SPURIOUS_TIMEOUTS, TICKS, ZabModel,
};

impl ZabModel<'_> {
    /// Clears the details of `state` that can have no further effect. States that differ only in such details become
    /// equal.
    pub(super) fn normalise(&mut self, state: &mut [u32]) -> Result<(), Violation> {
        while self.roles_are_final(state)
            && let Some(server) = (0..self.servers()).find(|server| self.is_inert(state, *server))
        {
            let sid = server as u64 + 1;
            let before = get(state, server);
            if self.replica(state, server).role() != ZabRole::Idle
                && let Some(violation) = &self.replicas.step(before, Input::TimeOut).violation
            {
                return Err(violation.clone());
            }
            set(state, server, self.replicas.disk_only(before));
            self.lose_all(state, |_, to| to == sid);
            if u64::from(self.counter(state, CUT)) == sid {
                set(state, self.servers() + CUT, 0);
            }
        }
        if self.roles_are_final(state) {
            let any_runs = (0..self.servers()).any(|server| self.replica(state, server).is_up());
            let leads =
                (0..self.servers()).any(|server| self.replica(state, server).role() == ZabRole::Leader);
            let unusable: &[usize] = match (any_runs, leads) {
                (true, true) => &[],
                (true, false) => &[FOLLOWS, PROPOSALS, CHANGES],
                (false, _) => &[FOLLOWS, PROPOSALS, CHANGES, CRASHES, PARTITIONS],
            };
            for counter in unusable {
                set(state, self.servers() + *counter, 0);
            }
        }
        self.remove_ignored_messages(state);
        Ok(())
    }

    /// Returns whether the remaining bounds allow no server to become a leader or a follower.
    pub(super) fn roles_are_final(&self, state: &[u32]) -> bool {
        let leads = |server| self.replica(state, server).role() == ZabRole::Leader;
        self.counter(state, LEADS) == 0
            && (self.counter(state, FOLLOWS) == 0 || !(0..self.servers()).any(leads))
    }

    /// Returns whether only the disk of a server still matters. Assumes that no server can get a role any more. An inert
    /// server has no pending writes. A follower is inert only if its leader has stopped leading and no message from that leader
    /// is on its way. A leader is inert only if it has no followers and no incoming messages, and can neither propose nor change
    /// the voters. An inert server could still end its role, crash and restart. None of that would affect a disk, a history or a
    /// server that still matters.
    fn is_inert(&self, state: &[u32], server: usize) -> bool {
        let replica = self.replica(state, server);
        let sid = server as u64 + 1;
        let has_messages_from = |sender: Option<u64>| {
            self.channels.iter().enumerate().any(|(channel, (from, to, _))| {
                *to == sid && sender.is_none_or(|sender| sender == *from) && !self.is_empty(state, channel)
            })
        };
        if replica.is_disk_only() || replica.writes() > 0 {
            return false;
        }
        match (replica.role(), replica.leader()) {
            (ZabRole::Idle, _) => true,
            (ZabRole::Leader, _) => {
                let followed = (0..self.servers())
                    .any(|other| other != server && self.replica(state, other).leader() == Some(sid));
                let acts = [PROPOSALS, CHANGES].iter().any(|counter| self.counter(state, *counter) > 0);
                !(followed || acts && replica.is_established() || has_messages_from(None))
            }
            (_, leader) => {
                let leading = leader.and_then(|leader| usize::try_from(leader - 1).ok());
                leading.is_some_and(|leading| self.replica(state, leading).role() != ZabRole::Leader)
                    && !has_messages_from(leader)
            }
        }
    }

    /// Removes messages that have no effect and get no answer, whatever happens before they arrive. These messages
    /// belong to a link that the receiver does not use and never will again. A leader does answer some messages on such a link,
    /// so messages that a leader might answer are kept while the receiver leads or may still be elected.
    fn remove_ignored_messages(&mut self, state: &mut [u32]) {
        for channel in 0..self.channels.len() {
            if self.is_empty(state, channel) {
                continue;
            }
            let queue = self.queue(state, channel);
            let kept: Vec<_> =
                queue.iter().copied().filter(|message| !self.is_ignored(state, channel, *message)).collect();
            if kept.len() < queue.len() {
                self.set_queue(state, channel, kept);
            }
        }
    }

    fn is_ignored(&mut self, state: &[u32], channel: usize, number: u32) -> bool {
        let Some((from, to, _)) = self.channels.get(channel).copied() else { return false };
        let server = usize::try_from(to - 1).unwrap_or_default();
        let message = self.replicas.message(number);
        let receiver = self.replica(state, server);
        let ignored = match message.body {
            _ if receiver.is_disk_only() => true,
            Body::Join(_) | Body::Ping { .. } | Body::Pong { .. } | Body::ForwardUrgent { .. } => false,
            // Only learners receive these messages, on links that they opened.
            Body::NotLeading | Body::Refused(_) => !receiver.links.listens_to(message.link),
            _ => {
                receiver.role() != ZabRole::Leader
                    && self.counter(state, LEADS) == 0
                    && !receiver.links.listens_to(message.link)
            }
        };
        if !ignored {
            return false;
        }
        let before = get(state, server);
        let step = self.replicas.step(before, Input::Arrive { from, message: number });
        step.next == before && step.sends.is_empty() && step.violation.is_none()
    }

    /// Returns the events of one follower if the search may skip all other events of this state (a persistent set).
    /// This needs two conditions. First, the follower's next event is one of the returned events, whatever the other
    /// servers do. Second, no property can observe any of the returned events.
    ///
    /// No faults remain, so the other servers cannot disable the follower's events. The leader has begun its epoch and has an
    /// intact link to the follower, so the leader sends on one lane only, and that lane already holds a message. The leader keeps
    /// leading while it has this follower: the two form a quorum, and the voters no longer change. No other server sends anything
    /// to the follower. So the follower can only process the next message or finish the next write. These two events commute with
    /// all events of other servers, because servers share only queues, and sender and receiver use opposite ends of a queue. No cycle
    /// consists of such events only: each consumes a write or a message from a leader, and followers do not send to each other.
    pub(super) fn persistent_set(&mut self, state: &[u32]) -> Option<Vec<Event>> {
        let spent =
            [CUT, CRASHES, PARTITIONS, SPURIOUS_TIMEOUTS, TICKS, LOSSES, REPEATS, OVERTAKINGS, CHANGES];
        if spent.into_iter().any(|counter| self.counter(state, counter) > 0) {
            return None;
        }
        (0..self.servers()).find_map(|server| {
            let channel = self.channel_from_leader(state, server)?;
            let mut events = vec![Event::Arrive(channel)];
            if self.replica(state, server).writes() > 0 {
                events.push(Event::Step(server, Input::Persisted));
            }
            events.iter().all(|event| self.is_invisible(state, server, *event)).then_some(events)
        })
    }

    /// Returns the channel that holds the leader's next message to `server`, if `server` is a follower that meets the
    /// conditions of [`persistent_set`](Self::persistent_set).
    fn channel_from_leader(&self, state: &[u32], server: usize) -> Option<usize> {
        let follower = self.replica(state, server);
        let sid = server as u64 + 1;
        if follower.role() != ZabRole::Follower {
            return None;
        }
        let leader = follower.leader()?;
        let leading = self.replica(state, usize::try_from(leader - 1).ok()?);
        let keeps_leading = leading.voters().is_some() && leading.has_quorum(|server| server == sid);
        if !leading.has_begun_epoch() || !keeps_leading {
            return None;
        }
        let mut next = None;
        for (channel, (from, to, lane)) in self.channels.iter().copied().enumerate() {
            let empty = self.is_empty(state, channel);
            let is_expected = match (from == sid, to == sid, lane) {
                (false, true, Lane::Bulk) if from == leader => {
                    next = Some(channel);
                    !empty
                }
                (true, false, Lane::Bulk) if to == leader => {
                    let queue = self.queues.get(get(state, self.servers() + COUNTERS + channel));
                    let messages: Vec<_> =
                        queue.iter().map(|message| self.replicas.message(*message)).collect();
                    let is_contiguous = messages.windows(2).all(|pair| match pair {
                        [one, other] => one.link == other.link && one.sequence + 1 == other.sequence,
                        _ => false,
                    });
                    let first = messages.first().map(AsRef::as_ref);
                    is_contiguous && follower.links.is_complete(sid, &leading.links, first)
                }
                (true, _, _) | (_, true, _) => empty,
                _ => true,
            };
            if !is_expected {
                return None;
            }
        }
        let others = (0..self.servers()).filter(|other| *other != server && *other as u64 + 1 != leader);
        let silent = others
            .map(|other| self.replica(state, other))
            .all(|other| other.leader() != Some(sid) && !other.has_learner(sid));
        if silent { next } else { None }
    }

    /// Returns whether an event changes neither the log on a disk nor the history variables.
    fn is_invisible(&mut self, state: &[u32], server: usize, event: Event) -> bool {
        let Ok(next) = self.next(state, event) else { return false };
        self.counter(state, GHOST) == self.counter(&next, GHOST)
            && self.replica(state, server).log == self.replica(&next, server).log
    }
}

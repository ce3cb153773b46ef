use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use hashbrown::HashMap;

use crate::types::{SessionId, Time};

/// Returns the session timeout in milliseconds: the requested one, clamped to `min..=max`. Fractions of a millisecond
/// in the limits are truncated.
#[must_use]
pub fn negotiate_timeout(requested_millis: u32, min: Duration, max: Duration) -> u32 {
    let millis = |bound: Duration| u32::try_from(bound.as_millis()).unwrap_or(u32::MAX);
    requested_millis.max(millis(min)).min(millis(max))
}

/// Tracks when each session expires. Used by the leader only.
///
/// A session expires when the leader has not heard from it for the session's timeout, exact to the microsecond.
/// Sessions expire in the order of their deadlines, and in the order of their ids where deadlines are equal. ZooKeeper
/// rounds deadlines up to multiples of a tick to save work. Here exact deadlines are cheap: renewing a session with
/// [`touch`](Self::touch) writes one field, and a session moves to its new place in the queue only when its old
/// deadline comes.
///
/// *The stall guard.* A leader receives nothing while its process is suspended, or while its host does not call it. Its
/// clients must not lose their sessions because of such a stall. So every method with a `now` argument compares `now`
/// with the time of the previous call. If the gap is longer than the stall guard, all deadlines move by the whole gap.
/// The guard must be longer than the longest pause between two calls of an idle leader, so call `poll_expired` or
/// [`advance_clock`](Self::advance_clock) regularly.
///
/// *Limit.* On an overloaded machine, a leader may stall all the time. It still receives messages from its clients, and
/// must still expire dead sessions. A stall that moves the deadlines is called *excused*. The lengths of excused stalls
/// are added up, and time without stalls reduces the sum again. While the sum exceeds `max_excused`, further stalls are
/// not excused.
pub struct SessionDeadlines {
    stall_guard: Duration,
    max_excused: Duration,
    /// The sum of excused stalls, minus the time that has passed without stalls. At most twice `max_excused`.
    excused: Duration,
    /// The latest `now` that was passed to any method.
    latest: Option<Time>,
    /// The total length of all excused stalls. The times in `entries` and `queue` are measured in *running time*: a
    /// clock that stands still during excused stalls.
    stalled: Duration,
    /// Whether the running time stands still anyway.
    is_paused: bool,
    // For look-ups only: nothing depends on the random order of a hash map.
    entries: HashMap<SessionId, SessionDeadline>,
    /// One entry per session, ordered by time. The time is the session's deadline or earlier.
    queue: BTreeSet<(Time, SessionId)>,
}

#[derive(Debug)]
struct SessionDeadline {
    timeout: Duration,
    deadline: Time,
    /// The session's time in the queue, never later than `deadline`.
    queued: Time,
}

impl SessionDeadlines {
    /// Creates an empty table, for a new leader. A gap of more than `stall_guard` between two calls is a stall. Stalls
    /// are excused up to `max_excused`.
    #[must_use]
    pub fn new(stall_guard: Duration, max_excused: Duration) -> Self {
        Self {
            stall_guard,
            max_excused,
            excused: Duration::ZERO,
            latest: None,
            stalled: Duration::ZERO,
            is_paused: false,
            entries: HashMap::new(),
            queue: BTreeSet::new(),
        }
    }

    /// Updates the clock of the stall guard, and does nothing else. The clock never goes backwards: if `now` is earlier
    /// than in a previous call, it is ignored.
    pub fn advance_clock(&mut self, now: Time) {
        if let Some(latest) = self.latest {
            let gap = now.since(latest);
            if self.is_paused {
                self.stalled = self.stalled.saturating_add(gap);
            } else if gap <= self.stall_guard {
                self.excused = self.excused.saturating_sub(gap);
            } else if self.excused <= self.max_excused {
                self.stalled = self.stalled.saturating_add(gap);
                self.excused = self.excused.saturating_add(gap).min(self.max_excused.saturating_mul(2));
            }
        }
        self.latest = self.latest.max(Some(now));
    }

    /// Sets whether the time from the last call on counts against no session.
    pub(crate) fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Adds a session, or restarts its timeout: it expires when `timeout` has passed from `now` without a
    /// [`touch`](Self::touch).
    pub fn insert(&mut self, now: Time, id: SessionId, timeout: Duration) {
        self.advance_clock(now);
        self.remove(id);
        let deadline = self.running_time(now) + timeout;
        self.entries.insert(id, SessionDeadline { timeout, deadline, queued: deadline });
        self.queue.insert((deadline, id));
    }

    /// Restarts the timeout of a session that the leader has heard from. A deadline never becomes earlier. Returns
    /// `false` if the session was removed, was never inserted, or was already returned by `poll_expired`. Until then,
    /// even a session whose deadline has passed is renewed.
    pub fn touch(&mut self, now: Time, id: SessionId) -> bool {
        self.advance_clock(now);
        let running_time = self.running_time(now);
        let Some(entry) = self.entries.get_mut(&id) else { return false };
        // The new deadline is never earlier than the old one, since running time never goes backwards.
        entry.deadline = running_time + entry.timeout;
        true
    }

    /// Removes a closed session, so that it does not expire.
    pub fn remove(&mut self, id: SessionId) {
        if let Some(entry) = self.entries.remove(&id) {
            self.queue.remove(&(entry.queued, id));
        }
    }

    /// Removes and returns a session that has expired. Call it until it returns `None`.
    #[must_use]
    pub fn poll_expired(&mut self, now: Time) -> Option<SessionId> {
        self.advance_clock(now);
        let running_time = self.running_time(now);
        while let Some(&(queued, id)) = self.queue.first()
            && queued <= running_time
        {
            self.queue.pop_first();
            match self.entries.get_mut(&id) {
                Some(entry) if entry.deadline > queued => {
                    entry.queued = entry.deadline;
                    self.queue.insert((entry.queued, id));
                }
                _ => {
                    self.entries.remove(&id);
                    return Some(id);
                }
            }
        }
        None
    }

    /// Returns when to call [`poll_expired`](Self::poll_expired) next. This is never later than the first deadline, and
    /// is after `now` once `poll_expired(now)` has returned `None`. Any call that modifies the table may change the result.
    ///
    /// It is also within the stall guard, so a host that sleeps until then has not stalled.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Time> {
        let first = self.first_deadline()?;
        let latest = self.latest?;
        let halfway = latest + self.stall_guard / 2;
        Some(if first.since(latest) > self.stall_guard && halfway > latest { halfway } else { first })
    }

    /// Like `next_deadline`, for a host that advances the clock often anyway.
    pub(crate) fn first_deadline(&self) -> Option<Time> {
        self.queue.first().map(|(queued, _)| *queued + self.stalled)
    }

    /// Returns the number of sessions that can expire.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether there is no session that can expire.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Converts `now` to running time: the clock that stands still during excused stalls.
    fn running_time(&self, now: Time) -> Time {
        let now = self.latest.max(Some(now)).unwrap_or(now);
        Time::ZERO + now.since(Time::ZERO + self.stalled)
    }
}

/// Prints the sessions in order, so that equal values print alike.
impl fmt::Debug for SessionDeadlines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stall_guard, max_excused, excused, latest, stalled, is_paused, entries, queue } = self;
        let entries: BTreeMap<_, _> = entries.iter().collect();
        f.debug_struct("SessionDeadlines")
            .field("stall_guard", stall_guard)
            .field("max_excused", max_excused)
            .field("excused", excused)
            .field("latest", latest)
            .field("stalled", stalled)
            .field("is_paused", is_paused)
            .field("entries", &entries)
            .field("queue", queue)
            .finish()
    }
}

#[cfg(test)]
#[path = "deadlines_tests.rs"]
mod tests;

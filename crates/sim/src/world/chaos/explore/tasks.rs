//! Follows the futures of a user's program, and offers their calls and waits to the faults.
//!
//! Futures are nested: a job runs within a session's work, which runs within `main`. A call or a wait belongs to the innermost one.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::task::AtomicWaker;
use parking_lot::Mutex;

use quorate::hooks::{TaskKind, TaskObserver};
use quorate::peer::Request;
use quorate::types::Time;

use super::kind::Place;
use super::points::key_of;
use super::position::{Origin, Position};
use crate::env::executor::WatchedWaker;
use crate::env::wording::calls::describe_request;
use crate::world::chaos::state::Chaos;
use crate::{Actor, Executor};

/// Tokio has no stable hook for the polls of a task from `tokio::spawn`. These times after its calls stand in for its waits.
const LIKELY_WAITS_MILLIS: [u64; 5] = [1, 4, 8, 16, 40];

thread_local! {
    /// The observed futures that are being polled, from the outermost.
    static STACK: RefCell<Vec<Frame>> = const { RefCell::new(Vec::new()) };

    /// Whether the innermost of them belongs to a recipe. Unlike the stack, this is also maintained without `explore`.
    static IS_IN_RECIPE: Cell<bool> = const { Cell::new(false) };
}

/// Follows code of one process. It does nothing in a world that has not called `explore`.
#[derive(Clone, Debug)]
pub(in crate::world::chaos) struct Follower {
    process: Actor,
    chaos: Chaos,
    executor: Executor,
    /// The time of the last likely wait that is scheduled.
    scheduled_until: Arc<Mutex<Time>>,
}

impl Follower {
    pub(in crate::world::chaos) fn new(process: Actor, chaos: Chaos, executor: Executor) -> Self {
        Self { process, chaos, executor, scheduled_until: Arc::default() }
    }

    pub(in crate::world::chaos) fn task(&self, kind: TaskKind) -> Box<dyn TaskObserver> {
        if let TaskKind::Method(name) = kind
            && self.is_in_user_code()
        {
            self.offer_wait(Place::InRecipe, format!("as it calls `{name}`"));
        }
        let position = Arc::new(Mutex::new(Position::new(kind)));
        Box::new(Task {
            follower: self.clone(),
            position,
            wakes: Arc::default(),
            waker: WatchedWaker::default(),
            last_wait: None,
        })
    }

    pub(in crate::world::chaos) fn begin_call(&self) {
        if let Some(position) = current() {
            position.lock().begin_call();
        }
    }

    pub(in crate::world::chaos) fn end_call(&self, describe: impl FnOnce() -> String) {
        if !self.is_in_user_code() {
            return;
        }
        match current() {
            Some(position) => position.lock().end_call(describe()),
            None => self.schedule_likely_waits(&describe()),
        }
    }

    /// Handles a call whose future was dropped. No likely waits follow it, because a kill drops the tasks of a process in the order of
    /// tokio's task ids, which differ between two runs of a seed.
    pub(in crate::world::chaos) fn abandon_call(&self, describe: impl FnOnce() -> String) {
        if current().is_some() {
            self.end_call(describe);
        }
    }

    pub(in crate::world::chaos) fn visit_call(&self, place: Place, request: &Request) {
        if !self.is_in_user_code() {
            return;
        }
        let call = describe_request(request);
        if !is_bookkeeping(&call) {
            self.chaos.lock().visit(self.executor.now(), self.process, place, key_of(&call));
        }
    }

    /// Returns whether the world is being explored, and the running code is not known to be quorate's own.
    fn is_in_user_code(&self) -> bool {
        self.chaos.has_explored() && current().is_none_or(|position| !position.lock().is_internal())
    }

    fn schedule_likely_waits(&self, call: &str) {
        let now = self.executor.now();
        let mut until = self.scheduled_until.lock();
        if now < *until || is_bookkeeping(call) {
            return;
        }
        for millis in LIKELY_WAITS_MILLIS {
            let follower = self.clone();
            let text = format!("{millis}ms after `{call}` has returned");
            *until = now + Duration::from_millis(millis);
            self.executor.at(*until, move || _ = follower.offer_wait(Place::LikelyWait, text));
        }
    }

    /// Returns whether a fault strikes.
    fn offer_wait(&self, place: Place, text: String) -> bool {
        self.offer_point(place, &text, key_of(&text))
    }

    fn offer_point(&self, place: Place, text: &str, key: u64) -> bool {
        self.chaos.lock().visit(self.executor.now(), self.process, place, key);
        self.chaos.offer(self.process, place.moment(), || text.to_owned())
    }
}

/// Returns whether the running code is known to be that of a recipe.
pub(in crate::world::chaos) fn is_in_recipe() -> bool {
    IS_IN_RECIPE.get()
}

/// Returns whether quorate makes a call for itself, for example to watch the node of a lock.
fn is_bookkeeping(call: &str) -> bool {
    // The user's fenced writes begin with a check of that node.
    let is_of_lock = call.contains("/_c_") && !call.starts_with("multi [check");
    is_of_lock || (call.contains(" /zookeeper") && !call.contains(" /zookeeper/machines/"))
}

#[derive(Debug)]
struct Task {
    follower: Follower,
    position: Arc<Mutex<Position>>,
    wakes: Arc<Wakes>,
    waker: WatchedWaker,
    /// The last wait with its text and key. Most waits of a loop are the same, and naming one is costly.
    last_wait: Option<(Position, String, u64)>,
}

impl TaskObserver for Task {
    fn poll(&mut self, context: &mut Context<'_>, poll: &mut dyn FnMut(&mut Context<'_>) -> Poll<()>) {
        let waker = self.waker.wrap(context.waker());
        let context = &mut Context::from_waker(&waker);
        let _outer = OuterCode(IS_IN_RECIPE.replace(self.position.lock().is_internal()));
        if !self.follower.chaos.has_explored() {
            self.position.lock().origin = Origin::Unknown;
            _ = poll(context);
            return;
        }
        self.wakes.outer.register(context.waker());
        let was_woken = !self.wakes.is_asleep.swap(true, Ordering::Relaxed);
        if was_woken {
            self.resume();
        }
        let entered = Entered::new(Arc::clone(&self.position));
        let result = poll(&mut Context::from_waker(&Waker::from(Arc::clone(&self.wakes))));
        let inner = entered.leave();
        if result.is_ready() {
            let kind = self.position.lock().kind;
            if let TaskKind::Method(name) = kind {
                self.follower.end_call(|| name.to_owned());
            }
            return;
        }
        let own = if was_woken { Inner::Advanced } else { Inner::Waiting };
        with_frame(|outer| outer.inner = outer.inner.max(own));
        if was_woken {
            self.suspend(inner);
        }
    }
}

impl Task {
    fn resume(&mut self) {
        let waited = self.position.lock().waited(self.follower.executor.now());
        let Some(length) = waited else { return };
        let key = self.name_wait().1;
        if let Some(points) = &mut self.follower.chaos.lock().points {
            points.end_wait(key, length);
        }
    }

    /// Returns the text and the key of the current wait.
    fn name_wait(&mut self) -> (&str, u64) {
        let position = self.position.lock();
        self.last_wait.take_if(|(last, ..)| !last.is_same_wait(&position));
        let (_, text, key) = self.last_wait.get_or_insert_with(|| {
            let text = position.describe();
            let key = key_of(&text);
            (position.clone(), text, key)
        });
        (text, *key)
    }

    fn suspend(&mut self, inner: Inner) {
        let mut position = self.position.lock();
        let is_own_wait = match inner {
            _ if position.is_internal() => false,
            Inner::Absent => true,
            // Without calls of its own, it only supervises the inner future.
            Inner::Waiting => position.has_called(),
            Inner::Advanced => false,
        };
        if !is_own_wait || !position.suspend(self.follower.executor.now()) {
            return;
        }
        if matches!(position.kind, TaskKind::Job | TaskKind::Shard) {
            self.follower.chaos.lock().last_owner = Some(self.follower.process);
        }
        drop(position);
        let follower = self.follower.clone();
        let (text, key) = self.name_wait();
        if follower.offer_point(Place::Wait, text, key) {
            self.position.lock().interrupt();
        }
    }
}

/// Tells a poll that a future has asked for from one that a neighbour in its task has caused, such as the timer of a lease.
#[derive(Debug, Default)]
struct Wakes {
    is_asleep: AtomicBool,
    outer: AtomicWaker,
}

impl Wake for Wakes {
    fn wake(self: Arc<Self>) {
        self.is_asleep.store(false, Ordering::Relaxed);
        self.outer.wake();
    }
}

/// Restores [`IS_IN_RECIPE`] after a poll, also if it panics.
struct OuterCode(bool);

impl Drop for OuterCode {
    fn drop(&mut self) {
        IS_IN_RECIPE.set(self.0);
    }
}

struct Frame {
    position: Arc<Mutex<Position>>,
    inner: Inner,
}

/// What the observed futures within a future have done during its poll.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Inner {
    Absent,
    Waiting,
    Advanced,
}

/// The top frame of the stack. It is also removed if the poll panics.
struct Entered;

impl Entered {
    fn new(position: Arc<Mutex<Position>>) -> Self {
        STACK.with_borrow_mut(|stack| stack.push(Frame { position, inner: Inner::Absent }));
        Self
    }

    fn leave(self) -> Inner {
        with_frame(|frame| frame.inner).unwrap_or(Inner::Absent)
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        STACK.with_borrow_mut(Vec::pop);
    }
}

fn with_frame<T>(action: impl FnOnce(&mut Frame) -> T) -> Option<T> {
    STACK.with_borrow_mut(|stack| stack.last_mut().map(action))
}

/// Returns the position of the innermost future that is being polled.
fn current() -> Option<Arc<Mutex<Position>>> {
    with_frame(|frame| Arc::clone(&frame.position))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_to_a_machine_are_the_users_own() {
        assert!(!is_bookkeeping("send /zookeeper/machines/stock Add(1)"));
        assert!(is_bookkeeping("delete /zookeeper/turns/7"));
    }
}

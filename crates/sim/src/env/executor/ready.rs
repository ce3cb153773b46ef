use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::thread::ThreadId;

use parking_lot::Mutex;

use quorate::types::SeededRng;

/// The id of a task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct TaskId(u64);

impl TaskId {
    pub(super) const fn number(self) -> u64 {
        self.0
    }

    pub(crate) const fn new(number: u64) -> Self {
        Self(number)
    }
}

/// The queue of ready tasks. It has a lock of its own because a waker can be called anywhere.
#[derive(Default)]
pub(crate) struct Woken {
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    ready: VecDeque<TaskId>,
    /// The threads that woke tasks since the last check. At most two are kept: that is enough to detect a thread other than the executor's.
    threads: Vec<ThreadId>,
}

impl Woken {
    pub(crate) fn push(&self, id: TaskId) {
        let mut queue = self.queue.lock();
        let thread = std::thread::current().id();
        if !queue.threads.contains(&thread) && queue.threads.len() < 2 {
            queue.threads.push(thread);
        }
        queue.ready.push_back(id);
    }

    pub(crate) fn pop(&self, rng: Option<&mut SeededRng>) -> Option<TaskId> {
        let mut queue = self.queue.lock();
        match rng {
            Some(rng) if queue.ready.len() > 1 => {
                let index = usize::try_from(rng.below(queue.ready.len() as u64)).unwrap_or(0);
                queue.ready.swap_remove_back(index)
            }
            _ => queue.ready.pop_front(),
        }
    }

    /// Returns whether a thread other than `own` woke a task since the last call.
    pub(crate) fn take_foreign(&self, own: ThreadId) -> bool {
        std::mem::take(&mut self.queue.lock().threads).iter().any(|thread| *thread != own)
    }
}

pub(crate) struct TaskWaker {
    id: TaskId,
    queued: AtomicBool,
    woken: Arc<Woken>,
}

impl TaskWaker {
    /// Creates the waker of a task that is about to be queued for the first time.
    pub(crate) fn queued(id: TaskId, woken: Arc<Woken>) -> Self {
        Self { id, queued: AtomicBool::new(true), woken }
    }

    /// Marks the task as taken from the queue. The next wake queues it again.
    pub(crate) fn taken(&self) {
        self.queued.store(false, Ordering::Relaxed);
    }
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::Relaxed) {
            self.woken.push(self.id);
        }
    }
}

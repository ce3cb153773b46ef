use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Clock, Sleep};

use crate::types::{Now, Time, WallTime};

/// A clock that stands still until a test advances it.
#[derive(Clone, Default)]
pub(crate) struct ManualClock(Arc<Mutex<ClockState>>);

#[derive(Default)]
struct ClockState {
    time: Time,
    sleepers: Vec<(Time, Waker)>,
}

impl ManualClock {
    /// Advances the clock and wakes all sleepers, which then check their deadlines.
    pub(crate) fn advance(&self, duration: Duration) {
        let mut state = self.0.lock();
        state.time += duration;
        let sleepers = std::mem::take(&mut state.sleepers);
        drop(state);
        for (_, waker) in sleepers {
            waker.wake();
        }
    }

    /// Advances the clock to the earliest deadline.
    pub(crate) fn advance_to_next(&self) {
        let state = self.0.lock();
        let next = state.sleepers.iter().map(|(deadline, _)| *deadline).min();
        let duration = next.expect("there is a sleeper").since(state.time);
        drop(state);
        self.advance(duration);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Now {
        let time = self.0.lock().time;
        Now { time, wall: WallTime::from_millis((time.as_micros() / 1_000) as i64) }
    }

    fn sleep_until(&self, deadline: Time) -> Sleep {
        Box::pin(Sleeper { clock: Arc::clone(&self.0), deadline })
    }
}

struct Sleeper {
    clock: Arc<Mutex<ClockState>>,
    deadline: Time,
}

impl Future for Sleeper {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.clock.lock();
        if state.time >= self.deadline {
            return Poll::Ready(());
        }
        let deadline = self.deadline;
        state.sleepers.push((deadline, context.waker().clone()));
        Poll::Pending
    }
}

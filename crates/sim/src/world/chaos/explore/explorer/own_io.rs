//! The steps for a program with its own sockets or files.
//!
//! Such a program replicates data by itself, and loses it mostly through two faults that are close together: one lets the copies differ, and
//! the other removes the copy that is ahead. Loss of data stays visible, so these steps need not come last.

use super::{Explorer, Part, REST};
use crate::world::chaos::explore::kind::Kind::{
    self, Blackout, Desertion, Kill, LinkCut, LongPowerCut, PowerCut, Secession, SlowSync,
};
use crate::world::chaos::explore::points::Focus;
use crate::world::chaos::strike::up_to;

#[derive(Clone, Copy)]
enum IoStep {
    One(Kind),
    /// Aimed faults for some seconds.
    Several(Kind),
    /// The first fault lets a host fall behind. The second strikes a different one meanwhile, or while the first catches up. A blackout
    /// follows.
    Overlap(Kind, Kind),
    /// The second fault strikes again and again in the recovery from the first.
    Cascade(Kind, Kind),
}

const STEPS: [IoStep; 10] = [
    IoStep::One(Blackout),
    IoStep::One(Secession),
    IoStep::Several(PowerCut),
    IoStep::Several(LinkCut),
    IoStep::Overlap(LinkCut, LongPowerCut),
    IoStep::Overlap(SlowSync, LongPowerCut),
    IoStep::Cascade(Desertion, Desertion),
    IoStep::Cascade(Desertion, Blackout),
    IoStep::Cascade(Kill, Blackout),
    IoStep::Cascade(Blackout, PowerCut),
];

/// How many of them one seed runs.
const STEPS_PER_SEED: usize = 6;

impl Explorer<'_> {
    /// Runs this seed's steps, once, if the program has used a socket or a file. They postpone the deadlines of the others.
    pub(super) async fn run_io_steps(&mut self) {
        let has_io = self.chaos.lock().points.as_ref().is_some_and(|points| points.has_io());
        if !has_io || self.io_time.is_some() {
            return;
        }
        let began = self.world.now();
        let outer = self.part;
        self.part = Part::Io(began);
        let mut steps = STEPS;
        steps.sort_by_cached_key(|_| self.rng.next_u64());
        for step in steps.into_iter().take(STEPS_PER_SEED) {
            if !self.is_over() {
                self.world.restrict_faults(self.caller);
                self.run_io_step(step).await;
            }
        }
        self.io_time = Some(self.world.now().since(began));
        self.part = outer;
    }

    async fn run_io_step(&mut self, step: IoStep) {
        self.await_healing().await;
        self.await_service().await;
        self.rest().await;
        match step {
            IoStep::One(kind) => self.strike_somewhere(kind).await,
            IoStep::Several(kind) => self.several(kind).await,
            IoStep::Overlap(lag, loss) => {
                self.strike_somewhere(lag).await;
                if self.rng.chance(1, 2) {
                    self.await_healing().await;
                } else {
                    let end = self.world.now() + up_to(&mut self.rng, 3 * REST);
                    self.until(end, |chaos| chaos.victims.is_empty()).await;
                }
                self.strike_in_recovery(loss).await;
                self.follow_up(Blackout).await;
            }
            IoStep::Cascade(first, later) => {
                self.strike_somewhere(first).await;
                self.follow_up(later).await;
                self.follow_up(later).await;
            }
        }
        self.await_healing().await;
    }

    /// Strikes while a different host takes over from the last victim, or when that victim returns.
    async fn follow_up(&mut self, kind: Kind) {
        // A fault that waits for an expiry spares the others until then.
        let expires = self.chaos.lock().spared.is_some();
        self.world.await_sessions(|| self.chaos.lock().spared.is_none() || self.is_over()).await;
        if !expires || self.rng.chance(1, 2) {
            self.await_healing().await;
        }
        self.strike_in_recovery(kind).await;
    }

    async fn strike_in_recovery(&mut self, kind: Kind) {
        let focus = match self.rng.below(4) {
            0 => Focus::Next,
            1 => Focus::AllPoints,
            _ => Focus::Infrequent,
        };
        self.strike_at_point(kind, focus, self.world.now() + 3 * REST).await;
    }
}

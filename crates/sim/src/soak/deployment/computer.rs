//! A host, as its operator sees it.

use std::ops::{Deref, DerefMut};

use quorate::types::Time;

use crate::Host;

/// The end of a fault that still lasts.
const NEVER: Time = Time::from_micros(u64::MAX);

/// A host with its faults. It dereferences to what the world knows about its program.
pub(crate) struct Computer<P> {
    pub(crate) host: Host,
    /// Whether the operator wants it to run.
    pub(crate) is_desired: bool,
    /// When its last partition or pause has ended.
    pub(crate) disturbed_until: Time,
    pub(crate) paused_until: Time,
    program: P,
}

impl<P> Computer<P> {
    pub(crate) fn new(host: Host, program: P) -> Self {
        Self { host, is_desired: true, disturbed_until: Time::ZERO, paused_until: Time::ZERO, program }
    }

    /// Records a fault that lasts until the computer is healed.
    pub(super) fn disturb(&mut self) {
        self.disturbed_until = NEVER;
    }

    pub(super) fn pause(&mut self) {
        self.disturb();
        self.paused_until = NEVER;
        self.host.pause();
    }

    /// Ends its pause and its partitions. Returns whether it had any.
    pub(super) fn heal(&mut self, now: Time) -> bool {
        if self.disturbed_until != NEVER {
            return false;
        }
        self.host.resume();
        self.host.rejoin();
        self.disturbed_until = now;
        self.paused_until = self.paused_until.min(now);
        true
    }
}

impl<P> Deref for Computer<P> {
    type Target = P;

    fn deref(&self) -> &P {
        &self.program
    }
}

impl<P> DerefMut for Computer<P> {
    fn deref_mut(&mut self) -> &mut P {
        &mut self.program
    }
}

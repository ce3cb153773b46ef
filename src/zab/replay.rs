//! Delivers the committed entries that a storage has left out of its recovery, before anything else happens.

use std::collections::VecDeque;

use crate::types::{Lineage, LogEntry, Recovered, Zxid};

use super::{StepDownReason, ZabOutput};

/// How many bytes of the log are read at a time.
const READ_LEN: usize = 1 << 20;

#[derive(Clone, Hash, Debug)]
pub(super) struct Replay {
    delivered: Zxid,
    /// The last entry before the recovered log.
    last: Zxid,
    phase: Phase,
}

#[derive(Clone, Hash, Debug)]
enum Phase {
    Delivering(VecDeque<LogEntry>),
    Reading,
    /// The storage lacks the next entry.
    Failed {
        is_reported: bool,
    },
}

impl Replay {
    /// Returns the replay that this history needs, if it needs one.
    pub(super) fn of(recovered: &Recovered) -> Option<Self> {
        let delivered = recovered.snapshot.unwrap_or_default();
        let last = recovered.prev_log_zxid();
        (delivered < last).then_some(Self { delivered, last, phase: Phase::Delivering(VecDeque::new()) })
    }

    pub(super) const fn delivered(&self) -> Zxid {
        self.delivered
    }

    pub(super) fn is_complete(&self) -> bool {
        self.delivered == self.last
    }

    pub(super) fn poll(&mut self, lineage: &Lineage) -> Option<ZabOutput> {
        match &mut self.phase {
            Phase::Delivering(entries) => match entries.pop_front() {
                Some(LogEntry { zxid, payload, .. }) if lineage.continues_with(self.delivered, zxid) => {
                    self.delivered = zxid;
                    Some(ZabOutput::Deliver { zxid, payload })
                }
                Some(_) => {
                    self.phase = Phase::Failed { is_reported: false };
                    self.poll(lineage)
                }
                None => {
                    self.phase = Phase::Reading;
                    Some(ZabOutput::ReadLog { after: self.delivered, limit: READ_LEN })
                }
            },
            Phase::Failed { is_reported: false } => {
                self.phase = Phase::Failed { is_reported: true };
                Some(ZabOutput::SteppedDown { reason: StepDownReason::LogGap(self.delivered) })
            }
            Phase::Reading | Phase::Failed { is_reported: true } => None,
        }
    }

    /// Ignores entries that were not requested.
    pub(super) fn handle_read(&mut self, after: Zxid, entries: Vec<LogEntry>) {
        if matches!(self.phase, Phase::Reading) && after == self.delivered {
            self.phase = if entries.is_empty() {
                Phase::Failed { is_reported: false }
            } else {
                Phase::Delivering(entries.into())
            };
        }
    }
}

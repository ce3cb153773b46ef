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
    /// The server cannot continue. Contains the reason until that is reported.
    Failed(Option<StepDownReason>),
}

impl Replay {
    /// Returns the replay that this history needs, if it needs one.
    pub(super) fn of(recovered: &Recovered, lineage: &Lineage) -> Option<Self> {
        let delivered = recovered.snapshot.unwrap_or_default();
        if lineage.tip() != delivered {
            return Some(Self::failed(delivered, StepDownReason::WrongLineage(delivered)));
        }
        let last = recovered.prev_log_zxid();
        (delivered < last).then_some(Self { delivered, last, phase: Phase::Delivering(VecDeque::new()) })
    }

    /// Returns a replay that never completes, so `reason` is the server's last output.
    pub(super) const fn failed(delivered: Zxid, reason: StepDownReason) -> Self {
        Self { delivered, last: Zxid::MAX, phase: Phase::Failed(Some(reason)) }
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
                    self.phase = Phase::Failed(Some(StepDownReason::LogGap(self.delivered)));
                    self.poll(lineage)
                }
                None => {
                    self.phase = Phase::Reading;
                    Some(ZabOutput::ReadLog { after: self.delivered, limit: READ_LEN })
                }
            },
            Phase::Failed(reason) => reason.take().map(|reason| ZabOutput::SteppedDown { reason }),
            Phase::Reading => None,
        }
    }

    /// Ignores entries that were not requested.
    pub(super) fn handle_read(&mut self, after: Zxid, entries: Vec<LogEntry>) {
        if matches!(self.phase, Phase::Reading) && after == self.delivered {
            self.phase = if entries.is_empty() {
                Phase::Failed(Some(StepDownReason::LogGap(after)))
            } else {
                Phase::Delivering(entries.into())
            };
        }
    }
}

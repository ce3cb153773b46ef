//! The order in which a server stops.

use crate::types::WriteBatch;

/// The progress of a driver's shutdown.
#[derive(Default)]
pub(super) struct Shutdown {
    phase: Phase,
    /// This is no phase, because the peer decides whether and when there is a final batch.
    has_written_final_batch: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Running,
    /// The driver takes no new work, and waits for its calls.
    Draining,
    /// The peer has stopped, and its machines are being recorded.
    Recording,
    /// The storage was asked to close.
    Closing,
    /// The storage is closed. Only the transport may still have work.
    Closed,
}

/// What a stopping driver does, in this order.
pub(super) enum Step {
    /// Record the commit position.
    WriteFinalBatch(WriteBatch),
    /// Stop the peer, and record its machines. That can take long, so a leader hands over first.
    StopPeer,
    /// Close the storage.
    Close,
    /// Yield to the executor. The transport ends with the driver, and its tasks must first send the last frames, such as a
    /// leader's hand-over.
    Yield,
    End,
}

impl Shutdown {
    pub(super) fn begin(&mut self) {
        debug_assert!(!self.has_begun(), "a stopping driver takes no commands");
        self.phase = Phase::Draining;
    }

    /// Advances by one step, if the shutdown has begun. Call it only while the driver waits for no call. `final_batch` is the
    /// peer's.
    pub(super) fn advance(&mut self, final_batch: Option<WriteBatch>) -> Option<Step> {
        match (self.phase, final_batch) {
            (Phase::Running, _) => None,
            (_, Some(batch)) if !self.has_written_final_batch => {
                self.has_written_final_batch = true;
                Some(Step::WriteFinalBatch(batch))
            }
            (Phase::Draining, _) => {
                self.phase = Phase::Recording;
                Some(Step::StopPeer)
            }
            (Phase::Recording, _) => {
                self.phase = Phase::Closing;
                Some(Step::Close)
            }
            (Phase::Closing, _) => {
                self.phase = Phase::Closed;
                Some(Step::Yield)
            }
            (Phase::Closed, _) => Some(Step::End),
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.phase != Phase::Running
    }

    /// Returns whether the shutdown has begun, and the peer has not stopped yet.
    pub(super) fn is_draining(&self) -> bool {
        self.phase == Phase::Draining
    }
}

use std::collections::VecDeque;
use std::time::Duration;

use crate::codec::Encoder;
use crate::types::{Now, Recovered, SeededRng};
use crate::zab::Zab;

use super::members::Members;
use super::{Output, PeerConfig, PeerEvent, ReplicatedState};

/// How long deferred work pauses before the next step: the resolution of [`Time`](crate::types::Time).
pub(super) const PAUSE: Duration = Duration::from_micros(1);

/// The state that all parts of a peer share.
#[derive(Debug)]
pub(super) struct Core {
    pub(super) config: PeerConfig,
    pub(super) now: Now,
    pub(super) zab: Zab,
    pub(super) state: ReplicatedState,
    pub(super) members: Members,
    /// The highest feature level that both this server and its leader support, or 0 if the leader has not named one.
    pub(super) leader_level: u16,
    pub(super) rng: SeededRng,
    /// Encodes messages, which are short-lived. Log entries use a separate encoder. Otherwise a long-lived entry would
    /// share a buffer with messages, and keep that whole buffer allocated.
    pub(super) message_encoder: Encoder,
    pub(super) outputs: VecDeque<Output>,
    /// A running count of the work done, in units of one output or one visited znode. It excludes visits in the current
    /// tree, which the tree counts itself.
    pub(super) work_done: u64,
}

impl Core {
    pub(super) fn new(
        config: PeerConfig,
        recovered: Recovered,
        state: Option<ReplicatedState>,
        now: Now,
        mut rng: SeededRng,
    ) -> Self {
        let lineage = state.as_ref().map(|state| state.lineage.clone()).unwrap_or_default();
        Self {
            zab: Zab::new(config.zab_config(), recovered, lineage, rng.fork()),
            state: state.unwrap_or_else(|| ReplicatedState::new(&config)),
            members: Members::new(&config.ensemble),
            leader_level: 0,
            config,
            now,
            rng,
            message_encoder: Encoder::new(),
            outputs: VecDeque::new(),
            work_done: 0,
        }
    }

    pub(super) fn emit(&mut self, output: Output) {
        self.work_done += 1;
        self.outputs.push_back(output);
    }

    /// Returns the work that the server has done since it started, in visited nodes and outputs.
    pub(super) fn work_done(&self) -> u64 {
        self.work_done + self.state.tree.visits()
    }

    pub(super) fn event(&mut self, event: PeerEvent) {
        self.outputs.push_back(Output::Event(event));
    }
}

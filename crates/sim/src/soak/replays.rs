//! Adds a network that repeats whole conversations to some cases of the mode `safety`.

use std::time::Duration;

use quorate::{SeededRng, ServerId, Time};

use crate::{Case, Fault, Mode, Rate};

impl Case {
    /// Returns the case, in one of three seeds with replays.
    #[must_use]
    pub fn with_drawn_replays(mut self) -> Self {
        let mut rng = SeededRng::seed_from_u64(self.seed ^ 0x5265_706c_6179_0000);
        if self.mode != Mode::Safety || !rng.chance(1, 3) {
            return self;
        }
        for _ in 0..=rng.below(4) {
            let server = ServerId::new(1 + rng.below(self.config.voters + self.config.observers));
            let mut at = Time::from_micros(rng.below(self.until.as_micros()));
            let steps = if rng.chance(1, 3) {
                long_ago(server)
            } else {
                after_its_link(server, self.plan.links.drop)
            };
            let mut faults = Vec::new();
            for (longest_pause, fault) in steps {
                at += Duration::from_millis(rng.below(longest_pause));
                faults.push((at, fault));
            }
            if at < self.until {
                self.plan.faults.append(&mut faults);
            }
        }
        self.plan.faults.sort_by_key(|(at, _)| *at);
        self
    }
}

/// Returns faults that replay whatever the server has sent, in any role. Each comes after a pause of at most so many milliseconds.
fn long_ago(server: ServerId) -> Vec<(u64, Fault)> {
    vec![(1, Fault::Record(server)), (4_000, Fault::Replay(server))]
}

/// Like [`long_ago`], for a handshake whose link has ended. Meanwhile the network loses all new frames, so the leader has entries
/// that no other server has.
fn after_its_link(server: ServerId, usual_loss: Rate) -> Vec<(u64, Fault)> {
    vec![
        (1, Fault::Record(server)),
        (1, Fault::Bounce(server)),
        (150, Fault::Bounce(server)),
        (100, Fault::DropRate(Rate::ALWAYS)),
        (400, Fault::Replay(server)),
        (300, Fault::DropRate(usual_loss)),
    ]
}

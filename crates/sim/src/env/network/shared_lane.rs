//! A lane that transmits all its frames concurrently, as if each were a request of its own. Small frames overtake large ones.

use std::collections::BTreeMap;

/// The frames in transmission. Each gets an equal share of the bandwidth.
pub(super) struct SharedLane<T> {
    /// How many bytes a frame would have transmitted if it had been here from the start.
    served: u64,
    /// The frames, by the value of `served` at which each is complete, and then in the order of sending.
    frames: BTreeMap<(u64, u64), T>,
    pushed: u64,
}

impl<T> SharedLane<T> {
    pub(super) const fn new() -> Self {
        Self { served: 0, frames: BTreeMap::new(), pushed: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn push(&mut self, frame: T, len: usize) {
        self.pushed += 1;
        self.frames.insert((self.served + len as u64, self.pushed), frame);
    }

    /// Transmits about `budget` bytes, and returns the frames that this completes.
    pub(super) fn transmit(&mut self, mut budget: u64) -> Vec<T> {
        let mut complete = Vec::new();
        while let Some(&(end, _)) = self.frames.keys().next() {
            let count = self.frames.len() as u64;
            let needed = (end - self.served) * count;
            if needed > budget {
                self.served += budget.div_ceil(count);
                break;
            }
            budget -= needed;
            self.served = end;
            complete.extend(self.frames.pop_first().map(|(_, frame)| frame));
        }
        complete
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_frame_overtakes_large_ones_and_delays_them() {
        let mut lane = SharedLane::new();
        lane.push("first", 1_000);
        lane.push("second", 1_000);
        assert!(lane.transmit(1_000).is_empty());
        lane.push("small", 100);
        assert_eq!(lane.transmit(1_000), ["small"]);
        assert_eq!(lane.transmit(100), ["first", "second"]);
        assert!(lane.is_empty());
    }
}

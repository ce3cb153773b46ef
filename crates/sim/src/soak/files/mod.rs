//! Worlds in which one file of a stopped server is damaged, or its custom storage contradicts itself.

#[cfg(test)]
mod tests;
mod trial;

use std::time::Duration;

use quorate::SeededRng;
use quorate::storage::RecoveryPolicy;

use self::trial::{Damage, Image, Past, Settings, Setup, Stop, StorageFault};
use super::story;
use crate::{Failure, Swarm, SwarmReport, World, WorldConfig};

/// How many faults are tried on the same files, each by itself.
const FAULTS: usize = 4;

impl Swarm {
    /// Runs the world of this seed.
    #[must_use]
    pub fn run_files(&self, seed: u64) -> SwarmReport {
        let mut rng = SeededRng::seed_from_u64(seed ^ 0x4669_6c65_7300_0000);
        let setup = Setup {
            is_alone: rng.chance(1, 3),
            stop: match rng.below(5) {
                0 => Stop::Clean,
                1 | 2 => Stop::KilledIdle,
                _ => Stop::KilledBusy,
            },
            policy: if rng.chance(1, 2) { RecoveryPolicy::Strict } else { RecoveryPolicy::Resynchronise },
            segment_len: 4_096 << rng.below(5),
            snapshot_every: 8 << rng.below(6),
            notes: [1 + rng.below(100) as usize, rng.below(60) as usize],
            settings: draw_settings(seed),
        };
        let world = World::with(seed, WorldConfig { keep: self.keep, ..WorldConfig::without_servers() });
        let check = async {
            let violated = |what| Failure::Violated { at: world.now(), invariant: "NoSilentLoss", what };
            let past = Past::write(&world, setup).await.map_err(violated)?;
            for _ in 0..FAULTS {
                let fault = draw_fault(&mut rng, &past.files);
                past.restart_with(&fault)
                    .await
                    .map_err(|what| violated(format!("{setup:?}, {fault:?}: {what}")))?;
            }
            Ok(())
        };
        story::run(&world, (if setup.is_alone { 1 } else { 3 }, 0), check)
    }
}

/// Draws the optional settings of each server, in half of the seeds. Half of those also have one slow disk.
fn draw_settings(seed: u64) -> [Settings; 3] {
    let mut rng = SeededRng::seed_from_u64(seed ^ 0x5365_7474_696e_6773);
    if rng.chance(1, 2) {
        return [Settings::DEFAULT; 3];
    }
    let all_keep_clients = rng.chance(1, 2);
    let slow = rng.chance(1, 2).then(|| rng.below(3));
    [0, 1, 2].map(|index| Settings {
        keeps_clients: all_keep_clients || rng.chance(1, 2),
        answers_before_local_sync: rng.chance(2, 3),
        sync_time: Duration::from_millis(if slow == Some(index) { 100 + rng.below(100) } else { 0 }),
    })
}

/// Draws a fault. Half of those of a file hit the newest segment.
fn draw_fault(rng: &mut SeededRng, files: &Image) -> StorageFault {
    let name = match rng.below(10) {
        0 => return StorageFault::ShortScan,
        1 => return StorageFault::MissingEndOfEpoch,
        2..6 => files.keys().rfind(|name| name.starts_with("log-")),
        _ => files.keys().nth(rng.below(files.len() as u64) as usize),
    };
    let position = rng.below(1_001) as usize;
    let damage = match rng.below(5) {
        0 => Damage::Removed,
        1 => Damage::CutAt(position),
        2 => Damage::BlockZeroedAt(position),
        3 => Damage::Older(position % 3),
        _ => Damage::Unreadable,
    };
    StorageFault::File(name.cloned().unwrap_or_default(), damage)
}

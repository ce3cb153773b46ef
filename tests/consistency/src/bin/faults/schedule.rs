//! Draws the faults of a round. Depends only on the seed.

use std::time::Duration;

use fastrand::Rng;

/// Faults that overlap, and are healed together.
#[derive(Debug)]
pub struct Step {
    /// Each fault, and the time until the next one. After the last, all are healed.
    pub faults: Vec<(Fault, Duration)>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// Drops the packets between these servers and the others.
    Partition(Target, Direction),
    /// Drops the packets between the leader and one follower. Both still reach the others.
    CutLink(u8),
    /// Drops this percentage of the packets between these servers and the others.
    Loss(Target, u8),
    /// SIGKILL.
    Kill(Target),
    /// SIGSTOP.
    Pause(Target),
    /// With `takes_reserve`, also takes the space that a server frees to continue.
    FullDisk { target: Target, takes_reserve: bool },
    /// The target is the server that leaves.
    Members(Change, Target),
}

/// Servers, by their roles at the start of a step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    Leader,
    /// The number is taken modulo the number of followers.
    Follower(u8),
    LeaderAndFollower(u8),
    All,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    Both,
    Inbound,
    Outbound,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    Join,
    Remove,
    Replace,
}

/// Returns the steps of a round. It has every kind of fault, so even the shortest run has.
pub fn round(rng: &mut Rng) -> Vec<Step> {
    let change = pick(rng, [Change::Join, Change::Remove, Change::Remove, Change::Replace]);
    // These two stay alone, so that the majority writes while the server that is cut off still has readers.
    let alone =
        [Target::Leader, Target::Follower(rng.u8(..))].map(|it| Fault::Partition(it, Direction::Both));
    let mut steps = Vec::from(alone.map(|fault| Step { faults: vec![(fault, millis(rng, 3_000, 5_000))] }));
    let full_disk = Fault::FullDisk { target: any(rng), takes_reserve: rng.bool() };
    let members = Fault::Members(change, one(rng));
    for first in [partition(rng), Fault::Kill(any(rng)), Fault::Pause(any(rng)), full_disk, members] {
        let seconds = [partition(rng), Fault::Kill(one(rng)), Fault::Pause(one(rng))];
        let faults = if rng.bool() {
            let gap = if first == members { 500 } else { 2_500 };
            vec![(first, millis(rng, 0, gap)), (pick(rng, seconds), millis(rng, 200, 3_000))]
        } else {
            vec![(first, millis(rng, 200, 4_000))]
        };
        steps.push(Step { faults });
    }
    rng.shuffle(&mut steps);
    steps
}

fn partition(rng: &mut Rng) -> Fault {
    let partitions = [
        Fault::Partition(Target::LeaderAndFollower(rng.u8(..)), Direction::Both),
        Fault::Partition(one(rng), Direction::Inbound),
        Fault::Partition(one(rng), Direction::Outbound),
        Fault::CutLink(rng.u8(..)),
        Fault::Loss(one(rng), rng.u8(10..50)),
    ];
    pick(rng, partitions)
}

fn one(rng: &mut Rng) -> Target {
    if rng.bool() { Target::Leader } else { Target::Follower(rng.u8(..)) }
}

fn any(rng: &mut Rng) -> Target {
    let targets = [one(rng), one(rng), Target::LeaderAndFollower(rng.u8(..)), Target::All];
    pick(rng, targets)
}

fn pick<T: Copy, const N: usize>(rng: &mut Rng, choices: [T; N]) -> T {
    choices[rng.u32(..N as u32) as usize]
}

fn millis(rng: &mut Rng, least: u64, most: u64) -> Duration {
    Duration::from_millis(rng.u64(least..=most))
}

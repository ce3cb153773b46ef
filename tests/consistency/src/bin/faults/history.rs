//! What the clients did and saw. All times are from [`now`].

use std::fmt::Write as _;
use std::time::Duration;

use crate::system::now;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocol {
    Native,
    ZooKeeper,
}

impl Protocol {
    pub const ALL: [Self; 2] = [Self::Native, Self::ZooKeeper];
}

/// A client, which may have several sessions one after the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Caller {
    pub number: u32,
    pub protocol: Protocol,
}

/// A read or write of a register, which is a node with a number as its data.
#[derive(Clone, Debug)]
pub struct Operation {
    pub caller: Caller,
    pub register: u32,
    pub called: Duration,
    pub returned: Duration,
    pub action: Action,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Action {
    /// A read that has succeeded. Other reads are not recorded.
    Read { value: u64, version: i32 },
    /// No two writes have the same value. With `expected`, the write is a compare-and-set of the version.
    Write { value: u64, expected: Option<i32>, result: WriteResult },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WriteResult {
    /// The write has created this version.
    Written(i32),
    BadVersion,
    /// The write was refused, so it must never take effect.
    DiskFull,
    /// The write may have taken effect, or may do so later.
    Unknown,
}

/// One acquisition of the lock.
#[derive(Clone, Debug)]
pub struct Hold {
    pub caller: Caller,
    pub token: u64,
    pub acquired: Duration,
    /// The last moment at which the client was promised to hold the lock: its lease was valid, or it sent a guarded write that
    /// succeeded. `None` if the lock may have been lost before the client learned that it had it.
    pub held_until: Option<Duration>,
    /// The versions that the holder's guarded writes have given to the node that the lock protects.
    pub guarded_versions: Vec<i32>,
}

/// The record of the current round and the one before it.
#[derive(Default)]
pub struct History {
    pub operations: Vec<Operation>,
    pub holds: Vec<Hold>,
    notes: Vec<(Duration, String)>,
}

impl History {
    /// Prints an event of the run, and keeps it.
    pub fn note(&mut self, text: &str) {
        println!("{:7.1} s  {text}", now().as_secs_f64());
        self.notes.push((now(), text.to_owned()));
    }

    /// Returns the number of acknowledged writes that were called after `start`.
    pub fn writes_since(&self, start: Duration) -> usize {
        Protocol::ALL.iter().map(|protocol| self.successes_since(start, *protocol)[1]).sum()
    }

    /// Returns the numbers of successful reads, writes and holds that began after `start`.
    pub fn successes_since(&self, start: Duration, protocol: Protocol) -> [usize; 3] {
        let mut reads = 0;
        let mut writes = 0;
        for operation in
            self.operations.iter().filter(|it| it.caller.protocol == protocol && it.called >= start)
        {
            match operation.action {
                Action::Read { .. } => reads += 1,
                Action::Write { result: WriteResult::Written(_), .. } => writes += 1,
                Action::Write { .. } => {}
            }
        }
        let holds =
            self.holds.iter().filter(|hold| hold.caller.protocol == protocol && hold.acquired >= start);
        [reads, writes, holds.filter(|hold| !hold.guarded_versions.is_empty()).count()]
    }

    pub fn has_progress_since(&self, start: Duration) -> bool {
        Protocol::ALL.iter().all(|protocol| !self.successes_since(start, *protocol).contains(&0))
    }

    /// Forgets the registers before `register`, and everything else before `time`. No client may be running.
    pub fn forget_before(&mut self, register: u32, time: Duration) {
        self.operations.retain(|operation| operation.register >= register);
        self.holds.retain(|hold| hold.acquired >= time);
        self.notes.retain(|(at, _)| *at >= time);
    }

    /// Returns everything as lines of text, in the order of time.
    pub fn to_text(&self) -> String {
        let mut lines = self.notes.clone();
        lines.extend(self.operations.iter().map(|operation| (operation.called, format!("{operation:?}"))));
        lines.extend(self.holds.iter().map(|hold| (hold.acquired, format!("{hold:?}"))));
        lines.sort();
        lines.iter().fold(String::new(), |mut text, (at, line)| {
            let _infallible = writeln!(text, "{:.6} {line}", at.as_secs_f64());
            text
        })
    }
}

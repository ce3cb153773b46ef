//! Chooses the entries of a report that would be too long, by how much each kind of entry usually explains.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::timeline::{Entry, EntryKind, is_of_recipe};
use crate::env::wording::calls::{is_read, shape_of};

/// How many lines the entries may take. With its head and its end, a report then has at most 60.
const MAX_LINES: usize = 44;

/// Entries that differ only in their numbers are the program's normal work if there are more than this many.
const FREQUENT: usize = 32;

/// How much an entry explains, from the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Routine,
    Read,
    Connection,
    /// A write to the tree, a line of the log, an expiry, or a change of a file's name or length.
    Decision,
    Loss,
    Fault,
}

/// Returns the numbers of the entries to show in place of the `chosen` ones, or `None` if those fit, and leave out no loss.
pub(super) fn digest(entries: &[Entry], chosen: &BTreeSet<u64>) -> Option<BTreeSet<u64>> {
    let is_chosen = |entry: &Entry| chosen.contains(&entry.number);
    let gaps = entries.chunk_by(|one, other| is_chosen(one) == is_chosen(other)).count().div_ceil(2);
    let has_all_losses = entries.iter().all(|entry| entry.kind != EntryKind::Loss || is_chosen(entry));
    if chosen.len() + gaps <= MAX_LINES && has_all_losses {
        return None;
    }
    let mut counts = BTreeMap::<String, usize>::new();
    for entry in entries {
        *counts.entry(shape_of(&entry.text)).or_default() += 1;
    }
    let faults =
        entries.iter().filter(|entry| matches!(entry.kind, EntryKind::Fault | EntryKind::TracedFault));
    let mut moments =
        BTreeSet::from_iter(faults.flat_map(|fault| [Some(fault.began), fault.ended]).flatten());
    moments.extend(entries.last().map(|entry| entry.began));
    let distance = |entry: &Entry| {
        let before = moments.range(..=entry.began).next_back().map(|moment| entry.began.since(*moment));
        let after = moments.range(entry.began..).next().map(|moment| moment.since(entry.began));
        before.into_iter().chain(after).min().unwrap_or(Duration::ZERO)
    };
    // A program that stores its own data can lose it through a decision long before or after a fault.
    let has_own_io = entries
        .iter()
        .any(|entry| matches!(entry.kind, EntryKind::Socket | EntryKind::File | EntryKind::Loss));
    let mut ranked = Vec::new();
    for entry in entries.iter().filter(|entry| has_own_io || is_chosen(entry)) {
        let is_frequent = counts.get(&shape_of(&entry.text)).is_some_and(|count| *count > FREQUENT);
        let rank = rank_of(entry, is_frequent, is_chosen(entry));
        if rank > Rank::Read || rank == Rank::Read && is_chosen(entry) {
            ranked.push((Reverse(rank), distance(entry), Reverse(entry.number)));
        }
    }
    ranked.sort_unstable();
    Some(ranked.into_iter().take(MAX_LINES).map(|(_, _, Reverse(number))| number).collect())
}

fn rank_of(entry: &Entry, is_frequent: bool, is_chosen: bool) -> Rank {
    match entry.kind {
        EntryKind::Fault | EntryKind::TracedFault if is_chosen => Rank::Fault,
        EntryKind::Fault | EntryKind::TracedFault => Rank::Routine,
        EntryKind::Loss => Rank::Loss,
        EntryKind::Session if entry.text.starts_with("the quorum expires") => Rank::Decision,
        EntryKind::Session => Rank::Read,
        EntryKind::Notice if entry.text == "panics" => Rank::Decision,
        _ if is_of_recipe(entry) || is_frequent && !is_chosen => Rank::Routine,
        EntryKind::Notice => Rank::Routine,
        EntryKind::Socket => Rank::Connection,
        EntryKind::Call | EntryKind::FailedCall if is_read(&entry.text) && is_frequent => Rank::Routine,
        EntryKind::Call | EntryKind::FailedCall if is_read(&entry.text) => Rank::Read,
        EntryKind::Call | EntryKind::FailedCall | EntryKind::Log | EntryKind::File => Rank::Decision,
    }
}

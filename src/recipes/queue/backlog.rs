//! A consumer's index of the items, which finds the next one without visiting those that are delayed.

use std::collections::BTreeSet;

/// The items of a queue. Each is in one of the two sets.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The items that were due at some call of `next_free`, in processing order.
    due: BTreeSet<Entry>,
    /// The other items, by their due times.
    waiting: BTreeSet<(i64, Entry)>,
}

impl Backlog {
    pub(super) fn insert(&mut self, entry: Entry) {
        if !self.due.contains(&entry) {
            self.waiting.insert((entry.due, entry));
        }
    }

    pub(super) fn remove(&mut self, entry: Entry) {
        self.due.remove(&entry);
        self.waiting.remove(&(entry.due, entry));
    }

    /// Returns the first item that is due and not `taken`, or else the one that is due next.
    pub(super) fn next_free(&mut self, now: i64, taken: &BTreeSet<Box<str>>) -> Option<Entry> {
        while self.waiting.first().is_some_and(|(due, _)| *due <= now)
            && let Some((_, entry)) = self.waiting.pop_first()
        {
            self.due.insert(entry);
        }
        let is_free = |entry: &&Entry| !taken.contains(&entry.name);
        while let Some(entry) = self.due.iter().find(is_free).cloned() {
            if entry.due <= now {
                return Some(entry);
            }
            // The wall clock was set back.
            self.due.remove(&entry);
            self.insert(entry);
        }
        self.waiting.iter().map(|(_, entry)| entry).find(is_free).cloned()
    }

    /// Returns the first item that was added without a delay and is not `taken`. Call it after [`next_free`](Self::next_free).
    pub(super) fn next_undelayed(&self, taken: &BTreeSet<Box<str>>) -> Option<Entry> {
        self.due.iter().find(|entry| entry.due == 0 && !taken.contains(&entry.name)).cloned()
    }
}

impl FromIterator<Entry> for Backlog {
    fn from_iter<Entries: IntoIterator<Item = Entry>>(entries: Entries) -> Self {
        Self { due: BTreeSet::new(), waiting: entries.into_iter().map(|entry| (entry.due, entry)).collect() }
    }
}

/// An item's name and the fields in it. Entries sort in processing order.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Entry {
    pub(super) priority: u16,
    number: u64,
    /// When the item may be taken, in milliseconds since 1970.
    pub(super) due: i64,
    pub(super) name: Box<str>,
}

impl Entry {
    /// Parses a node name. Returns `None` if it is not the name of an item.
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (priority, rest) = name.strip_prefix("entry-")?.split_once('-')?;
        let (due, number) = rest.split_once('-').unwrap_or(("0", rest));
        Some(Self {
            priority: priority.parse().ok()?,
            number: number.parse().ok()?,
            due: due.parse().ok()?,
            name: name.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::SeededRng;

    #[test]
    fn index_agrees_with_a_scan_while_the_clock_jumps_both_ways() {
        let mut rng = SeededRng::seed_from_u64(1);
        let (mut backlog, mut all, mut taken) = (Backlog::default(), BTreeSet::new(), BTreeSet::new());
        for _ in 0..5_000 {
            let name = format!("entry-{}-{}-{}", rng.below(2), rng.below(5), rng.below(2));
            let entry = Entry::parse(&name).unwrap();
            match rng.below(4) {
                0 => {
                    all.insert(entry.clone());
                    backlog.insert(entry);
                }
                1 => {
                    all.remove(&entry);
                    backlog.remove(entry);
                }
                2 => _ = taken.insert(entry.name),
                _ => _ = taken.remove(&entry.name),
            }
            let now = rng.below(5) as i64;
            let free = all.iter().filter(|entry| !taken.contains(&entry.name));
            assert_eq!(backlog.next_free(now, &taken).as_ref(), free.min_by_key(|entry| entry.due.max(now)));
        }
    }
}

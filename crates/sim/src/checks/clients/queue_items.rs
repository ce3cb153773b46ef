use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// Checks that each item of a queue is processed at least once, is done at most once, and is not taken after it was
/// done. Items are numbers. A clone is another handle to the same state.
#[derive(Clone, Default)]
pub(crate) struct QueueItems(Arc<Mutex<QueueState>>);

#[derive(Default)]
struct QueueState {
    items: BTreeMap<u64, Progress>,
    /// The number of items that are done.
    done: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Progress {
    /// The producer does not know yet whether the item is in the queue.
    Putting,
    Put,
    /// A consumer has asked to delete the item.
    Finishing,
    /// The deletion was acknowledged, after that of so many other items.
    Done(u64),
}

impl QueueItems {
    /// Returns a new item, which a producer is about to put.
    pub(crate) fn new_item(&self) -> u64 {
        let mut state = self.0.lock();
        let item = state.items.len() as u64;
        state.items.insert(item, Progress::Putting);
        item
    }

    /// Records that the item was put.
    pub(crate) fn put(&self, item: u64) {
        self.advance(item, Progress::Put);
    }

    /// Returns how many items are done.
    pub(crate) fn done_count(&self) -> u64 {
        self.0.lock().done
    }

    /// Checks an item that a consumer has taken. `done_before` is the [`done_count`](Self::done_count) when it asked.
    pub(crate) fn taken(&self, item: u64, done_before: u64) -> Result<(), String> {
        match self.0.lock().items.get(&item) {
            None => Err(format!("takes item {item}, which was never put")),
            Some(Progress::Done(rank)) if *rank < done_before => {
                Err(format!("takes item {item}, which is done"))
            }
            Some(_) => Ok(()),
        }
    }

    /// Records that a consumer is about to delete the item.
    pub(crate) fn finishing(&self, item: u64) {
        self.advance(item, Progress::Finishing);
    }

    /// Checks the acknowledged deletion of an item.
    pub(crate) fn done(&self, item: u64) -> Result<(), String> {
        let QueueState { items, done } = &mut *self.0.lock();
        let before = items.insert(item, Progress::Done(*done));
        *done += 1;
        if matches!(before, Some(Progress::Done(_))) {
            Err(format!("item {item} is done twice"))
        } else {
            Ok(())
        }
    }

    /// Returns the items that must be in the queue.
    pub(crate) fn waiting(&self) -> Vec<u64> {
        let state = self.0.lock();
        state
            .items
            .iter()
            .filter(|(_, progress)| **progress == Progress::Put)
            .map(|(item, _)| *item)
            .collect()
    }

    fn advance(&self, item: u64, to: Progress) {
        if let Some(progress) = self.0.lock().items.get_mut(&item) {
            *progress = to.max(*progress);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn item_that_is_unknown_or_taken_or_done_again_is_found() {
        let items = QueueItems::default();
        let item = items.new_item();
        assert!(items.taken(item + 1, 0).is_err());
        items.put(item);
        assert_eq!((items.taken(item, 0), items.waiting()), (Ok(()), vec![item]));
        assert_eq!((items.done(item), items.waiting()), (Ok(()), vec![]));
        assert_eq!(items.taken(item, 0), Ok(()), "the answer to an earlier request may arrive late");
        assert!(items.taken(item, items.done_count()).is_err());
        assert!(items.done(item).is_err());
    }
}

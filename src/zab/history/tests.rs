use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::types::{DiskState, LeadershipId};

fn entry(epoch: u32, counter: u32) -> LogEntry {
    LogEntry {
        zxid: Zxid::new(Epoch::new(epoch), counter),
        leadership: LeadershipId::new(1),
        payload: Bytes::from(format!("{epoch}.{counter}")),
    }
}

fn empty(limit: usize) -> History {
    let recovered = Recovered {
        accepted_epoch: Epoch::ZERO,
        current_epoch: Epoch::ZERO,
        membership: Default::default(),
        committed: Zxid::ZERO,
        epoch_ends: Vec::new(),
        snapshot: None,
        log_start: Zxid::ZERO,
        log: Vec::new(),
        disk_state: DiskState::Intact,
    };
    History::new(recovered, Lineage::default(), limit)
}

#[derive(Clone, Debug)]
enum Step {
    Append {
        new_epoch: bool,
    },
    /// Several entries at once. `true` starts a new epoch.
    Extend(Vec<bool>),
    Truncate(prop::sample::Index),
    Durable(prop::sample::Index),
    Commit(prop::sample::Index),
    Deliver(usize),
    Purge(prop::sample::Index),
    Reset,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => prop::bool::weighted(0.2).prop_map(|new_epoch| Step::Append { new_epoch }),
        1 => any::<prop::sample::Index>().prop_map(Step::Truncate),
        3 => any::<prop::sample::Index>().prop_map(Step::Durable),
        3 => any::<prop::sample::Index>().prop_map(Step::Commit),
        3 => (0..6_usize).prop_map(Step::Deliver),
        1 => any::<prop::sample::Index>().prop_map(Step::Purge),
        2 => prop::collection::vec(prop::bool::weighted(0.2), 0..6).prop_map(Step::Extend),
        1 => Just(Step::Reset),
    ]
}

/// The reference model: a plain list of all entries, and how many of them are durable, committed and delivered.
#[derive(Default)]
struct Model {
    all: Vec<LogEntry>,
    durable: usize,
    committed: usize,
    delivered: usize,
    /// How many of the first entries may have been purged.
    gone: usize,
}

impl Model {
    fn at(&self, count: usize) -> Zxid {
        count.checked_sub(1).map_or(Zxid::ZERO, |last| self.all[last].zxid)
    }
}

proptest! {
    #[test]
    fn history_behaves_like_a_plain_list(
        steps in prop::collection::vec(step(), 0..120),
        limit in 0..5_usize,
    ) {
        let mut history = empty(limit);
        let mut model = Model::default();
        let mut epoch = 1;
        for step in steps {
            let tip = history.tip();
            match step {
                Step::Append { new_epoch } => {
                    epoch += u32::from(new_epoch);
                    let counter = if tip.epoch().number() == epoch { tip.counter() + 1 } else { 1 };
                    prop_assert!(!history.append(entry(epoch, counter + 1)), "a gap is rejected");
                    prop_assert!(history.append(entry(epoch, counter)));
                    model.all.push(entry(epoch, counter));
                }
                Step::Extend(new_epochs) => {
                    let known = model.all.len();
                    for new_epoch in new_epochs {
                        epoch += u32::from(new_epoch);
                        let last = model.at(model.all.len());
                        let counter = if last.epoch().number() == epoch { last.counter() + 1 } else { 1 };
                        model.all.push(entry(epoch, counter));
                    }
                    history.extend(&model.all[known..]);
                }
                Step::Truncate(index) => {
                    let keep = index.index(model.all.len() + 1);
                    let may = keep >= model.committed;
                    prop_assert_eq!(history.may_truncate(model.at(keep)), may);
                    history.truncate(model.at(keep));
                    if may {
                        model.all.truncate(keep);
                        model.durable = model.durable.min(keep);
                        epoch += 1;
                    }
                }
                Step::Durable(index) => {
                    let to = index.index(model.all.len() + 1);
                    history.set_durable(model.at(to));
                    model.durable = model.durable.max(to);
                }
                Step::Commit(index) => {
                    let to = index.index(model.all.len() + 1);
                    prop_assert!(history.set_committed(model.at(to)));
                    model.committed = model.committed.max(to);
                    prop_assert!(!history.set_committed(Zxid::new(Epoch::new(epoch + 1), 1)));
                }
                Step::Deliver(count) => {
                    for _ in 0..count {
                        let due = model.delivered < model.durable.min(model.committed);
                        let expected = due.then(|| model.all[model.delivered].clone());
                        model.delivered += usize::from(due);
                        prop_assert_eq!(history.deliver(), expected);
                    }
                }
                Step::Purge(index) => {
                    let to = index.index(model.delivered + 1);
                    history.purge(model.at(to));
                    model.gone = model.gone.max(to);
                }
                Step::Reset => {
                    let lineage = history.lineage().clone();
                    history.reset_to(tip, lineage);
                    let all = model.all.len();
                    model = Model { all: model.all, durable: model.durable, committed: all, delivered: all, gone: all };
                }
            }
            prop_assert_eq!(history.tip(), model.at(model.all.len()));
            prop_assert_eq!(history.durable(), model.at(model.durable));
            prop_assert_eq!(history.committed(), model.at(model.committed));
            prop_assert_eq!(history.delivered(), model.at(model.delivered));
            prop_assert!(history.base() <= history.delivered());
            prop_assert!(history.start() <= model.at(model.gone));
            for count in model.gone..=model.all.len() {
                let zxid = model.at(count);
                prop_assert_eq!(history.floor(zxid), Some(zxid));
                let beyond = Zxid::new(zxid.epoch(), u32::MAX);
                let last = model.all.iter().rev().map(|entry| entry.zxid).find(|other| *other <= beyond);
                prop_assert_eq!(history.floor(beyond), last.or(Some(Zxid::ZERO)));
                let Some((entries, _)) = history.entries(zxid, Zxid::MAX, usize::MAX) else {
                    prop_assert!(zxid < history.base());
                    continue;
                };
                prop_assert_eq!(&entries[..], &model.all[count..]);
            }
        }
    }
}

#[test]
fn entries_stop_at_the_requested_size() {
    let mut history = empty(10);
    for counter in 1..=9 {
        assert!(history.append(entry(1, counter)));
    }
    let batch = |after, limit, bytes| {
        let (entries, size) = history.entries(entry(1, after).zxid, entry(1, limit).zxid, bytes).unwrap();
        assert_eq!(size, entries.iter().map(entry_size).sum::<usize>());
        entries.iter().map(|entry| entry.zxid.counter()).collect::<Vec<_>>()
    };
    assert_eq!(batch(1, 9, 0), [2], "one entry is returned even if it exceeds the size limit");
    assert_eq!(batch(1, 9, 2 * entry_size(&entry(1, 1))), [2, 3]);
    assert_eq!(batch(1, 4, 1_000), [2, 3, 4]);
    assert_eq!(batch(4, 4, 1_000), [0; 0]);
}

#[test]
fn without_epoch_ends_only_the_epoch_of_the_snapshot_is_known() {
    let mut lineage = Lineage::default();
    lineage.push(entry(5, 9).id());
    let recovered = Recovered {
        accepted_epoch: Epoch::new(5),
        current_epoch: Epoch::new(5),
        membership: Default::default(),
        committed: Zxid::ZERO,
        epoch_ends: Vec::new(),
        snapshot: Some(entry(5, 9).zxid),
        log_start: entry(3, 4).zxid,
        log: vec![entry(5, 10)],
        disk_state: DiskState::Intact,
    };
    let history = History::new(recovered, lineage, 10);
    assert_eq!(history.floor(entry(5, 3).zxid), Some(entry(5, 3).zxid));
    assert_eq!(
        history.floor(entry(3, 4).zxid),
        Some(entry(3, 4).zxid),
        "`log_start` is known to be a zxid of the history"
    );
    assert_eq!(history.floor(entry(4, 1).zxid), None);
    assert_eq!(history.floor(entry(3, 5).zxid), None);
    assert_eq!(history.tip(), entry(5, 10).zxid);
    assert_eq!(history.delivered(), entry(5, 9).zxid);
}

#[test]
fn epoch_ends_describe_entries_missing_from_the_recovered_log() {
    let recovered = Recovered {
        accepted_epoch: Epoch::new(6),
        current_epoch: Epoch::new(6),
        membership: Default::default(),
        committed: entry(6, 2).zxid,
        snapshot: Some(entry(4, 1).zxid),
        log_start: entry(3, 4).zxid,
        epoch_ends: vec![entry(3, 7).id(), entry(4, 5).id(), entry(6, 2).id()],
        log: vec![entry(6, 3)],
        disk_state: DiskState::Intact,
    };
    assert_eq!((recovered.prev_log_zxid(), recovered.tip()), (entry(6, 2).zxid, entry(6, 3).zxid));
    let mut history = History::new(recovered, Lineage::default(), 10);
    for (requested, known) in
        [((3, 4), (3, 4)), ((3, 9), (3, 7)), ((4, 3), (4, 3)), ((5, 1), (4, 5)), ((6, 1), (6, 1))]
    {
        assert_eq!(
            history.floor(entry(requested.0, requested.1).zxid),
            Some(entry(known.0, known.1).zxid),
            "{requested:?}"
        );
    }
    assert_eq!(history.committed(), entry(6, 2).zxid);
    assert_eq!(history.deliver(), None, "entry 6.3 is not known to be committed");
    assert!(history.set_committed(entry(6, 3).zxid));
    assert_eq!(history.deliver(), Some(entry(6, 3)));
}

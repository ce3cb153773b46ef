//! `quorate_server::observe` is a re-export, which the comparison with the release does not follow.

use std::time::Duration;

use quorate::node::Monitor;
use quorate_server::observe::{Counters, History, Sample, Summary, Totals};

/// The patterns name every field, so a new one does not compile.
#[test]
#[expect(deprecated, reason = "programs of 0.1.0 use these names")]
fn items_of_the_release_are_unchanged() {
    let counters = Counters::default();
    let _: &dyn Monitor = &counters;
    let totals = counters.totals();
    assert_eq!(totals.events(), 0);
    #[rustfmt::skip]
    let Totals {
        mut reads, updates: _, fsync: _, batch: _, snapshot: _, snapshot_errors: _, election: _, looking: _, unavailable: _,
        proposals: _, commits: _, diffs: _, snaps: _, expired: _, created_events: _, deleted_events: _, changed_events: _,
        children_events: _, connects: _, outstanding: _, leading_since: _,
    } = totals;
    reads.add(1.0);
    reads.add_duration(Duration::from_millis(2));
    Summary::add_span(&mut reads, Duration::from_millis(3));
    assert_eq!(
        (reads.count(), reads.sum(), reads.max(), reads.mean(), reads.quantiles([0.0])),
        (3, 6.0, 3.0, 2.0, Some([1.0]))
    );

    let (history, _) = (History::default(), (History::record, History::look));
    #[rustfmt::skip]
    let Sample { at, reads: _, writes: _, events: _, read_ms: _, write_ms: _, fsync_ms: _, sessions: _, clients: _, watches: _ } =
        history.latest();
    assert_eq!((at, history.samples().len()), (0, 0));
}

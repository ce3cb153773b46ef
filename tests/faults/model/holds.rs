use quorate_sim::model::ModelReport;

/// Fails unless the search is complete, has visited enough states, and has found no violation.
#[track_caller]
pub(crate) fn assert_holds(report: &ModelReport, at_least: u64) {
    if let Some(violation) = &report.violation {
        panic!("{violation}");
    }
    assert!(report.complete);
    assert!(report.states >= at_least, "only {} states, expected at least {at_least}", report.states);
}

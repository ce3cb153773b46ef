//! The schedule of dials, with a session timeout of ten seconds. All times are milliseconds.

use std::collections::BTreeSet;

use super::*;

const TIMEOUT: Duration = Duration::from_secs(10);

/// A client whose dials stay unanswered until a test completes them.
struct Caller {
    schedule: DialSchedule,
    demand: Demand,
    now: Time,
    /// The immediate result of each lookup. With `None`, lookups stay unanswered.
    lookups: Option<Result<Vec<String>, String>>,
    /// Each dial with its start.
    dials: Vec<(u64, DialOrder)>,
    /// The steps that are neither lookups nor dials, each with its time.
    others: Vec<(u64, Step)>,
    most_open: usize,
}

impl Caller {
    /// Returns a client that has looked its servers up, and wants to resume a session.
    fn new(servers: &[&str]) -> Self {
        Self::with_seed(0, servers)
    }

    fn with_one_address() -> Self {
        let mut caller = Self::new(&["app"]);
        caller.lookups = Some(Ok(strings(&["a"])));
        caller.refresh();
        caller
    }

    fn with_seed(seed: u8, servers: &[&str]) -> Self {
        let mut caller = Self {
            schedule: DialSchedule::new([seed; 32]),
            demand: Demand { not_before: Time::ZERO, session_timeout: TIMEOUT, resumes: true },
            now: Time::ZERO,
            lookups: Some(Ok(strings(&["a", "b", "c"]))),
            dials: Vec::new(),
            others: Vec::new(),
            most_open: 0,
        };
        caller.schedule.set_servers(strings(servers));
        caller.refresh();
        caller
    }

    fn refresh(&mut self) {
        for name in self.schedule.refresh(self.now) {
            self.look_up(&name);
        }
    }

    fn look_up(&mut self, name: &str) {
        if let Some(result) = self.lookups.clone() {
            self.schedule.handle_lookup(name, result);
        }
    }

    /// Carries out the steps up to and including this time. After a failed lookup, backs off for a second.
    fn run_until(&mut self, millis: u64) {
        let end = Time::from_millis(millis);
        loop {
            let at = self.now.as_micros() / 1_000;
            match self.schedule.poll(self.now, self.demand) {
                Step::LookUp(name) => self.look_up(&name),
                Step::Dial(dial) => self.dials.push((at, dial)),
                Step::Wait(Some(until)) if until <= end => {
                    assert!(until > self.now, "the schedule spins");
                    self.now = until;
                }
                Step::Wait(_) => break,
                step => {
                    if matches!(step, Step::Unresolved { .. }) {
                        self.demand.not_before = self.now + Duration::from_secs(1);
                    }
                    self.others.push((at, step));
                }
            }
            self.most_open = self.most_open.max(self.schedule.open.len());
        }
        self.now = end;
    }

    fn close(&mut self, dial: u64, after: u64) {
        self.schedule.handle_failure(DialId(dial), Failure::Closed { after: Duration::from_millis(after) });
    }

    fn starts(&self) -> Vec<u64> {
        self.dials.iter().map(|(at, _)| *at).collect()
    }

    /// Returns the name and the first address of each dial.
    fn targets(&self) -> Vec<(&str, &str)> {
        let dials = self.dials.iter().map(|(_, dial)| dial);
        dials.map(|dial| (&*dial.name, &*dial.addresses[0])).collect()
    }

    fn sources(&self) -> Vec<AddressSource> {
        self.dials.iter().map(|(_, dial)| dial.source).collect()
    }
}

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(ToString::to_string).collect()
}

#[test]
fn unanswered_dials_overlap_and_slow_down_at_the_cap() {
    let mut caller = Caller::new(&["app"]);
    caller.run_until(9_999);
    assert_eq!(caller.starts(), [0, 250, 500, 750, 1_000, 1_250, 1_500, 1_750, 4_250, 6_750, 9_250]);
    assert_eq!(caller.others, [], "no dial is cancelled");

    caller.run_until(10_250);
    assert_eq!(caller.others, [(10_000, Step::TimedOut(DialId(0))), (10_250, Step::TimedOut(DialId(1)))]);

    caller.run_until(600_000);
    assert_eq!(caller.most_open, 11);
}

#[test]
fn every_address_of_every_name_is_dialled_before_any_is_dialled_again() {
    let mut caller = Caller::new(&["one", "two", "one"]);
    caller.run_until(1_250);
    assert_eq!(BTreeSet::from_iter(caller.targets()).len(), 6);
}

#[test]
fn seeds_spread_the_first_dials_over_all_addresses() {
    let mut callers = Vec::from_iter((0..50).map(|seed| Caller::with_seed(seed, &["one", "two"])));
    for caller in callers.iter_mut() {
        caller.run_until(0);
    }
    assert_eq!(BTreeSet::from_iter(callers.iter().flat_map(Caller::targets)).len(), 6);
}

#[test]
fn overlapping_dials_leave_a_lost_zone_also_beside_addresses_that_refuse() {
    for (per_zone, refusing) in [(16, 0), (3, 9)] {
        let pods = (0..3 * per_zone).map(|pod| format!("10.{}.0.{pod}", pod % 3));
        let addresses = Vec::from_iter(pods.chain((0..refusing).map(|pod| format!("[fd00::{pod}]"))));
        for seed in 0..100 {
            let mut caller = Caller::with_seed(seed, &["app"]);
            caller.lookups = Some(Ok(addresses.clone()));
            caller.refresh();
            caller.run_until(2_000);
            let mut accepting = caller
                .dials
                .iter()
                .filter_map(|(_, dial)| dial.addresses.iter().find(|it| it.starts_with("10.")));
            assert!(accepting.any(|address| !address.starts_with("10.0.")), "seed {seed}");
        }
    }
}

#[test]
fn failed_dial_is_followed_by_the_next_when_the_backoff_ends() {
    let mut caller = Caller::new(&["app"]);
    caller.run_until(260);
    caller.schedule.handle_failure(DialId(1), Failure::NotConnected);
    caller.demand.not_before = Time::from_millis(270);
    caller.run_until(520);
    assert_eq!(caller.starts(), [0, 250, 270, 520]);
}

#[test]
fn dial_that_a_later_one_has_overtaken_makes_room_at_the_cap() {
    let mut caller = Caller::new(&["balancer"]);
    caller.run_until(500);
    // This server has no quorum, so it rejects the session.
    caller.schedule.handle_greeted(DialId(2));
    caller.run_until(4_000);
    assert_eq!(caller.others, [(2_000, Step::Cancel(DialId(0))), (2_250, Step::Cancel(DialId(1)))]);
    assert_eq!((caller.starts().last(), caller.most_open), (Some(&2_250), MAX_OPEN));
}

#[test]
fn dials_get_more_time_after_a_server_has_closed_one_until_a_server_answers() {
    let mut caller = Caller::with_one_address();
    caller.run_until(300);
    caller.close(0, 300);
    caller.run_until(1_500);
    assert_eq!(caller.starts(), [0, 250, 850, 1_450]);

    caller.schedule.handle_greeted(DialId(3));
    // A proxy gives up on the dead server of an earlier dial.
    caller.close(1, 1_250);
    caller.run_until(1_750);
    assert_eq!(caller.starts()[4..], [1_500, 1_750]);
}

#[test]
fn closed_dial_does_not_delay_the_first_turn_of_another_address() {
    let mut caller = Caller::new(&["app"]);
    caller.run_until(300);
    caller.close(0, 300);
    caller.run_until(1_500);
    assert_eq!(caller.starts(), [0, 250, 500, 1_100]);
}

#[test]
fn closed_dial_delays_the_next_by_at_most_a_quarter_of_the_timeout() {
    let mut caller = Caller::with_one_address();
    caller.run_until(250);
    caller.close(0, 9_000);
    caller.run_until(3_000);
    assert_eq!(caller.starts(), [0, 250, 2_750]);
}

#[test]
fn server_of_a_lost_connection_is_dialled_last() {
    for servers in [&["app"][..], &["one", "two", "three"]] {
        let mut caller = Caller::new(servers);
        caller.run_until(500);
        caller.schedule.handle_greeted(DialId(0));
        caller.schedule.handle_connected();
        caller.refresh();
        caller.run_until(1_000);
        let targets = caller.targets();
        let is_same =
            |(name, address)| name == targets[0].0 && (servers.len() > 1 || address == targets[0].1);
        assert_eq!(Vec::from_iter(targets[3..].iter().copied().map(is_same)), [false, false, true]);
    }
}

#[test]
fn late_lookups_delay_a_resuming_client_only_once() {
    let mut caller = Caller::new(&["one", "two", "three"]);
    caller.lookups = None;
    caller.refresh();
    caller.run_until(750);
    assert_eq!(caller.starts(), [250, 500, 750]);
    assert_eq!(caller.sources(), [AddressSource::Remembered; 3]);
}

#[test]
fn overlapping_dial_does_not_wait_for_its_lookup() {
    let mut caller = Caller::new(&["proxy"]);
    caller.lookups = None;
    caller.run_until(250);
    assert_eq!(caller.starts(), [0, 250]);
    assert_eq!(caller.sources(), [AddressSource::Lookup, AddressSource::Remembered]);
}

#[test]
fn failed_or_empty_lookup_is_replaced_by_the_last_answer_immediately() {
    for result in [Err("no such name".to_owned()), Ok(Vec::new())] {
        let mut caller = Caller::new(&["app"]);
        caller.lookups = Some(result);
        caller.refresh();
        caller.run_until(0);
        assert_eq!(caller.sources(), [AddressSource::Remembered]);
        caller.dials[0].1.addresses.sort();
        assert_eq!(caller.dials[0].1.addresses, ["a", "b", "c"]);
    }
}

#[test]
fn remembered_address_never_opens_a_new_session() {
    let mut caller = Caller::new(&["app"]);
    caller.demand.resumes = false;
    caller.lookups = None;
    caller.refresh();
    caller.run_until(5_000);
    caller.schedule.handle_lookup("app", Err("no such name".to_owned()));
    caller.run_until(5_000);
    assert_eq!(caller.dials, []);
    let unresolved = Step::Unresolved { name: "app".to_owned(), reason: "no such name".to_owned() };
    assert_eq!(caller.others, [(5_000, unresolved)]);
}

#[test]
fn name_without_an_answer_does_not_hold_up_the_others() {
    for seed in 0..8 {
        let mut caller = Caller::with_seed(seed, &["known"]);
        caller.schedule.set_servers(strings(&["known", "new"]));
        caller.schedule.refresh(Time::ZERO);
        caller.look_up("known");
        caller.run_until(250);
        assert_eq!(caller.targets()[0].0, "known");
    }
}

#[test]
fn new_address_in_a_late_answer_is_dialled_immediately_even_at_the_cap() {
    let mut caller = Caller::new(&["one", "two", "three"]);
    caller.lookups = None;
    caller.refresh();
    caller.run_until(3_000);
    let dialled = caller.dials.len();
    assert!(dialled >= MAX_OPEN);
    caller.schedule.handle_lookup("one", Ok(strings(&["c", "b", "a"])));
    caller.schedule.handle_lookup("two", Ok(strings(&["d", "b", "a"])));
    caller.run_until(3_000);
    assert_eq!(caller.targets()[dialled..], [("two", "d")]);
    assert_eq!(caller.sources()[dialled..], [AddressSource::Lookup]);
}

#[test]
fn new_address_is_found_promptly_at_the_cap_while_the_lease_may_be_valid() {
    for (changed_at, is_prompt) in [(2_000, true), (5_000, true), (14_500, false)] {
        let mut caller = Caller::new(&["app"]);
        caller.run_until(changed_at);
        caller.lookups = Some(Ok(strings(&["d"])));
        caller.run_until(changed_at + 500);
        assert_eq!(caller.targets().contains(&("app", "d")), is_prompt, "{changed_at}");
    }
}

#[test]
fn change_of_the_list_keeps_the_numbers_of_the_remaining_servers() {
    let mut caller = Caller::new(&["one", "two"]);
    caller.schedule.set_servers(strings(&["two", "three"]));
    caller.run_until(1_000);
    let dialled = BTreeSet::from_iter(caller.dials.iter().map(|(_, dial)| (dial.server, &*dial.name)));
    assert_eq!(dialled, BTreeSet::from([(1, "two"), (2, "three")]));
}

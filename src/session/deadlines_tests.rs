use proptest::prelude::*;

use super::*;

const GUARD: Duration = Duration::from_millis(1_000);
const MAX_EXCUSED: Duration = Duration::from_millis(10_000);
const NOBODY: [u64; 0] = [];

fn id(number: u64) -> SessionId {
    SessionId::from_u64(number)
}

fn at(millis: u64) -> Time {
    Time::from_millis(millis)
}

fn expired(deadlines: &mut SessionDeadlines, now: Time) -> Vec<u64> {
    std::iter::from_fn(|| deadlines.poll_expired(now)).map(SessionId::as_u64).collect()
}

fn millis(number: u64) -> Duration {
    Duration::from_millis(number)
}

#[test]
fn a_timeout_is_negotiated_within_the_bounds() {
    let min = millis(400);
    let max = millis(60_000);
    assert_eq!(negotiate_timeout(0, min, max), 400);
    assert_eq!(negotiate_timeout(399, min, max), 400);
    assert_eq!(negotiate_timeout(5_000, min, max), 5_000);
    assert_eq!(negotiate_timeout(u32::MAX, min, max), 60_000);
    assert_eq!(negotiate_timeout(7, min, Duration::MAX), 400);
    assert_eq!(negotiate_timeout(u32::MAX, min, Duration::MAX), u32::MAX);
}

#[test]
fn a_session_expires_at_its_deadline_and_not_before() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    deadlines.insert(at(100), id(1), millis(500));
    assert_eq!(deadlines.first_deadline(), Some(at(600)));
    assert_eq!(deadlines.poll_expired(Time::from_micros(599_999)), None);
    assert_eq!(deadlines.poll_expired(at(600)), Some(id(1)));
    assert_eq!(deadlines.poll_expired(at(600)), None);
    assert_eq!(deadlines.next_deadline(), None);
}

#[test]
fn sessions_expire_in_the_order_of_their_deadlines_and_then_of_their_ids() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    for (number, timeout) in [(4, 300), (3, 300), (9, 100), (1, 400)] {
        deadlines.insert(at(0), id(number), millis(timeout));
    }
    deadlines.touch(at(200), id(9));
    assert_eq!(expired(&mut deadlines, at(500)), [3, 4, 9, 1]);
}

#[test]
fn touch_restarts_the_full_timeout() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    deadlines.insert(at(0), id(1), millis(500));
    assert!(deadlines.touch(at(499), id(1)));
    assert_eq!(expired(&mut deadlines, at(998)), NOBODY);
    assert_eq!(deadlines.first_deadline(), Some(at(999)));
    assert_eq!(expired(&mut deadlines, at(999)), [1]);
}

#[test]
fn touch_with_an_earlier_time_does_not_shorten_the_deadline() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    deadlines.insert(at(400), id(1), millis(500));
    deadlines.touch(at(100), id(1));
    assert_eq!(expired(&mut deadlines, at(899)), NOBODY);
    assert_eq!(expired(&mut deadlines, at(900)), [1]);
}

#[test]
fn touch_does_not_revive_an_expired_session() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    deadlines.insert(at(0), id(1), millis(500));
    assert_eq!(expired(&mut deadlines, at(500)), [1]);
    assert!(!deadlines.touch(at(500), id(1)));
    assert!(!deadlines.touch(at(500), id(2)));
    assert!(deadlines.is_empty());
    assert_eq!(deadlines.next_deadline(), None);
}

#[test]
fn a_closed_session_does_not_expire() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    deadlines.insert(at(0), id(1), millis(500));
    deadlines.touch(at(300), id(1));
    deadlines.remove(id(1));
    assert_eq!(deadlines.next_deadline(), None);
    assert_eq!(expired(&mut deadlines, at(900)), NOBODY);
}

#[test]
fn inserting_a_session_again_restarts_the_full_timeout() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    deadlines.insert(at(0), id(1), millis(500));
    deadlines.insert(at(400), id(1), millis(500));
    assert_eq!(deadlines.len(), 1);
    assert_eq!(expired(&mut deadlines, at(899)), NOBODY);
    assert_eq!(expired(&mut deadlines, at(900)), [1]);
}

#[test]
fn stall_of_the_leader_does_not_expire_sessions() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    deadlines.insert(at(0), id(1), millis(2_000));
    deadlines.advance_clock(at(1_000));
    // The leader was suspended for five seconds, and its timer fires first when it resumes.
    assert_eq!(expired(&mut deadlines, at(6_000)), NOBODY);
    assert_eq!(deadlines.first_deadline(), Some(at(7_000)));
    assert_eq!(expired(&mut deadlines, at(6_999)), NOBODY);
    assert_eq!(expired(&mut deadlines, at(7_000)), [1]);
}

#[test]
fn first_call_after_a_stall_detects_it() {
    for wake in [
        (|deadlines, now| deadlines.advance_clock(now)) as fn(&mut SessionDeadlines, Time),
        |deadlines, now| {
            deadlines.touch(now, id(2));
        },
        |deadlines, now| deadlines.insert(now, id(2), millis(9_000)),
    ] {
        let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
        deadlines.insert(at(0), id(1), millis(2_000));
        wake(&mut deadlines, at(5_000));
        assert_eq!(expired(&mut deadlines, at(5_000)), NOBODY);
        assert_eq!(deadlines.first_deadline(), Some(at(7_000)));
    }
}

#[test]
fn a_gap_within_the_guard_is_no_stall() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    deadlines.insert(at(0), id(1), millis(900));
    assert_eq!(expired(&mut deadlines, at(1_000)), [1]);
    deadlines.insert(at(1_000), id(2), millis(900));
    assert_eq!(expired(&mut deadlines, Time::from_micros(2_000_001)), NOBODY);
}

#[test]
fn leader_that_is_always_late_still_expires_dead_sessions() {
    for gap in [1_001, 1_500, 4_000, 11_000] {
        let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
        deadlines.insert(at(0), id(1), millis(5_000));
        let mut now = at(0);
        while expired(&mut deadlines, now) == NOBODY {
            // The leader processes the messages that arrived in the meantime.
            deadlines.advance_clock(now + Duration::from_micros(10));
            now += millis(gap);
            assert!(now <= at(5_000 + 10_000 + 3 * gap), "no expiry when polled every {gap} ms");
        }
        assert!(now >= at(5_000));
    }
}

#[test]
fn stall_is_excused_again_after_a_punctual_period() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    let mut now = at(0);
    for _ in 0..5 {
        deadlines.insert(now, id(1), millis(2_000));
        now += millis(60_000);
        assert_eq!(expired(&mut deadlines, now), NOBODY);
        for _ in 0..20 {
            now += millis(500);
            deadlines.touch(now, id(1));
        }
    }
}

#[test]
fn largest_timeout_does_not_overflow_the_deadline() {
    let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
    deadlines.insert(at(5), id(1), Duration::MAX);
    assert_eq!(expired(&mut deadlines, at(10)), NOBODY);
    assert_eq!(deadlines.first_deadline(), Some(Time::from_micros(u64::MAX)));
}

#[derive(Clone, Debug)]
enum Step {
    Insert(u64, u64),
    Touch(u64),
    Remove(u64),
    Observe,
    Poll,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (1u64..9, 1u64..1_500).prop_map(|(id, timeout)| Step::Insert(id, timeout)),
        5 => (1u64..9).prop_map(Step::Touch),
        1 => (1u64..9).prop_map(Step::Remove),
        1 => Just(Step::Observe),
        4 => Just(Step::Poll),
    ]
}

/// Most pauses are short. Some are stalls.
fn pause() -> impl Strategy<Value = u64> {
    prop_oneof![9 => 0u64..200, 1 => 900u64..3_000]
}

proptest! {
    /// The model is a list of (deadline, id, timeout). Every stall moves all deadlines, and every poll searches the
    /// whole list.
    #[test]
    fn deadlines_match_a_list_model(steps in proptest::collection::vec((pause(), step()), 0..200)) {
        let mut deadlines = SessionDeadlines::new(GUARD, MAX_EXCUSED);
        let mut model: Vec<(Time, u64, Duration)> = Vec::new();
        let mut now = at(10);
        let mut latest = None;
        let mut excused = Duration::ZERO;
        for (pause, step) in steps {
            now += millis(pause);
            // `remove` has no `now` argument, so it does not update the clock.
            if !matches!(step, Step::Remove(_)) {
                let gap = latest.map_or_default(|latest| now.since(latest));
                if gap <= GUARD {
                    excused = excused.saturating_sub(gap);
                } else if excused <= MAX_EXCUSED {
                    for (deadline, ..) in &mut model {
                        *deadline += gap;
                    }
                    excused = (excused + gap).min(2 * MAX_EXCUSED);
                }
                latest = Some(now);
            }
            match step {
                Step::Insert(number, timeout) => {
                    deadlines.insert(now, id(number), millis(timeout));
                    model.retain(|(_, other, _)| *other != number);
                    model.push((now + millis(timeout), number, millis(timeout)));
                }
                Step::Touch(number) => {
                    let known = model.iter_mut().find(|(_, other, _)| *other == number);
                    prop_assert_eq!(deadlines.touch(now, id(number)), known.is_some());
                    if let Some((deadline, _, timeout)) = known {
                        *deadline = (*deadline).max(now + *timeout);
                    }
                }
                Step::Remove(number) => {
                    deadlines.remove(id(number));
                    model.retain(|(_, other, _)| *other != number);
                }
                Step::Observe => deadlines.advance_clock(now),
                Step::Poll => {
                    model.sort();
                    let due: Vec<u64> =
                        model.iter().filter(|(deadline, ..)| *deadline <= now).map(|(_, id, _)| *id).collect();
                    model.retain(|(deadline, ..)| *deadline > now);
                    prop_assert_eq!(expired(&mut deadlines, now), due);
                    prop_assert!(deadlines.next_deadline().is_none_or(|next| next > now));
                }
            }
            prop_assert_eq!(deadlines.len(), model.len());
            // The next wake-up may be early, if a session was touched since, but never late.
            let first = model.iter().map(|(deadline, ..)| *deadline).min();
            prop_assert_eq!(deadlines.next_deadline().is_some(), first.is_some());
            prop_assert!(deadlines.next_deadline() <= first);
        }
    }
}

#[test]
fn host_that_sleeps_until_the_next_deadline_has_not_stalled() {
    let mut deadlines = SessionDeadlines::new(Duration::from_secs(5), Duration::from_secs(10));
    let mut now = Time::ZERO;
    deadlines.insert(now, SessionId::from_u64(1), Duration::from_secs(10));
    while deadlines.poll_expired(now).is_none() {
        now = deadlines.next_deadline().unwrap();
    }
    assert_eq!(now, Time::from_millis(10_000));
}

//! Checks the holders of the lock and their fencing tokens.

use crate::history::Hold;

/// Returns the first broken guarantee, with the two holds that break it.
pub fn check(holds: &[Hold]) -> Result<(), String> {
    let mut by_token: Vec<_> = holds.iter().collect();
    by_token.sort_by_key(|hold| hold.token);
    compare(&by_token, "a token repeats", |first, second| first.token < second.token)?;

    let mut by_time: Vec<_> = holds.iter().filter(|hold| hold.held_until.is_some()).collect();
    by_time.sort_by_key(|hold| hold.acquired);
    compare(&by_time, "two clients hold the lock", |first, second| first.held_until < Some(second.acquired))?;
    compare(&by_time, "a token goes back", |first, second| first.token < second.token)?;

    by_token.retain(|hold| !hold.guarded_versions.is_empty());
    compare(&by_token, "a guarded write is lost, or follows that of a later holder", |first, second| {
        first.guarded_versions.iter().max() < second.guarded_versions.iter().min()
    })
}

fn compare(holds: &[&Hold], fault: &str, is_right: impl Fn(&Hold, &Hold) -> bool) -> Result<(), String> {
    match holds.windows(2).find(|pair| !is_right(pair[0], pair[1])) {
        Some(pair) => Err(format!("{fault}:\n{:?}\n{:?}", pair[0], pair[1])),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::history::{Caller, Protocol};

    fn hold(token: u64, acquired: u64, until: Option<u64>, versions: &[i32]) -> Hold {
        Hold {
            caller: Caller { number: 1, protocol: Protocol::Native },
            token,
            acquired: Duration::from_secs(acquired),
            held_until: until.map(Duration::from_secs),
            guarded_versions: versions.to_vec(),
        }
    }

    #[test]
    fn client_may_learn_late_of_a_lock_that_it_has_lost() {
        assert_eq!(
            check(&[hold(2, 1, Some(5), &[1]), hold(1, 3, None, &[]), hold(3, 6, Some(7), &[3])]),
            Ok(())
        );
    }

    #[test]
    fn each_broken_guarantee_is_named() {
        for (second, fault) in [
            (hold(5, 4, None, &[]), "a token repeats"),
            (hold(6, 2, Some(2), &[]), "two clients hold the lock"),
            (hold(4, 4, Some(5), &[]), "a token goes back"),
            (hold(6, 4, Some(5), &[2]), "a guarded write"),
            (hold(6, 4, Some(5), &[3]), "a guarded write"),
        ] {
            let found = check(&[hold(5, 1, Some(3), &[1, 3]), second]).unwrap_err();
            assert!(found.starts_with(fault), "{found}");
        }
    }
}

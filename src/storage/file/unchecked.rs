//! Checks the segments that a recovery has not read, because they end before the newest snapshot.
//!
//! The server's own state does not need them. They are read only for a learner that lags, or if the snapshot is damaged later. So
//! damage in them loses nothing: the log then starts after the damaged segment.

use parking_lot::Mutex;

use super::FileStorageOptions;
use super::index::{Index, Segment};

/// Checks the unchecked segments, newest first, for as long as `is_wanted` returns `true`. `location` is the directory.
pub(super) fn check_segments(
    index: &Mutex<Index>,
    options: &FileStorageOptions,
    location: &str,
    is_wanted: impl Fn() -> bool,
) {
    while is_wanted()
        && let Some((segment, next)) = newest_unchecked(index)
    {
        let outcome = segment.check(next.chain, options);
        segment.file.evict(segment.end);
        let Index { outline, segments } = &mut *index.lock();
        // The segment may have been purged, truncated or checked meanwhile.
        let is_same = |known: &&mut Segment| known.number == segment.number && known.unchecked_to.is_some();
        match (segments.iter_mut().find(is_same), outcome) {
            (None, _) => {}
            (Some(known), Ok(checked)) => *known = checked,
            (Some(_), Err(error)) => {
                let cause = error.to_string();
                // The rest of the message is advice for a server that cannot start.
                let cause = cause.split(". ").next().unwrap_or_default();
                tracing::warn!(
                    directory = %location, %cause,
                    "an old part of the log cannot be read. Nothing is lost, because a snapshot contains it; check the disk"
                );
                outline.cut_front(next.start);
            }
        }
    }
}

/// Returns the newest unchecked segment that is still in use, and the one after it.
fn newest_unchecked(index: &Mutex<Index>) -> Option<(Segment, Segment)> {
    let Index { outline, segments } = &*index.lock();
    let is_due =
        |(segment, _): &(&Segment, _)| segment.unchecked_to.is_some_and(|last| last > outline.start());
    let (segment, next) = segments.iter().zip(segments.iter().skip(1)).rfind(is_due)?;
    Some((segment.clone(), next.clone()))
}

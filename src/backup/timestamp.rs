//! The times in the names and descriptions of backups. All are in UTC.

use jiff::Timestamp;

use crate::types::WallTime;

const COMPACT: &str = "%Y%m%dT%H%M%SZ";

/// Formats a time like `2025-01-31 23:59:59 UTC`.
pub(super) fn readable(time: WallTime) -> String {
    timestamp(time).strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// Formats a time like `20250131T235959Z`.
pub(super) fn compact(time: WallTime) -> String {
    timestamp(time).strftime(COMPACT).to_string()
}

/// Parses the result of [`compact`].
#[cfg(feature = "tokio-no-provider")]
pub(super) fn parse_compact(text: &str) -> Option<WallTime> {
    let parsed = jiff::civil::DateTime::strptime(COMPACT, text).ok()?;
    let parsed = jiff::tz::Offset::UTC.to_timestamp(parsed).ok()?;
    Some(WallTime::from_millis(parsed.as_millisecond())).filter(|time| compact(*time) == text)
}

/// Clamps a time to the years from 1970 to 9999.
fn timestamp(time: WallTime) -> Timestamp {
    Timestamp::from_millisecond(time.as_millis().max(0)).unwrap_or(Timestamp::MAX)
}

#[cfg(all(test, feature = "tokio-no-provider"))]
mod tests {
    use super::*;

    #[test]
    fn names_of_backups_keep_their_form_and_only_that_form_is_parsed() {
        let time = WallTime::from_millis(1_738_367_999_000);
        assert_eq!(compact(time), "20250131T235959Z");
        assert_eq!(readable(time), "2025-01-31 23:59:59 UTC");
        assert_eq!(parse_compact("20250131T235959Z"), Some(time));
        for other in ["20250231T235959Z", "2025131T235959Z", "20250131T235959Z.part", ""] {
            assert_eq!(parse_compact(other), None, "{other}");
        }
        assert_eq!(compact(WallTime::from_millis(-1)), "19700101T000000Z");
        assert!(compact(WallTime::from_millis(i64::MAX)).starts_with("9999"));
    }
}

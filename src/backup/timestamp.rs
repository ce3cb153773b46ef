//! The times in the names and descriptions of backups. All are in UTC.

use std::time::{Duration, SystemTime};

use crate::types::WallTime;

/// The last second that RFC 3339 can express.
const END_OF_YEAR_9999: i64 = 253_402_300_799;

/// Formats a time like `2025-01-31 23:59:59 UTC`.
pub(super) fn readable(time: WallTime) -> String {
    rfc_3339(time).replace('T', " ").replace('Z', " UTC")
}

/// Formats a time like `20250131T235959Z`.
pub(super) fn compact(time: WallTime) -> String {
    rfc_3339(time).replace(['-', ':'], "")
}

/// Parses the result of [`compact`].
#[cfg(feature = "tokio-no-provider")]
pub(super) fn parse_compact(text: &str) -> Option<WallTime> {
    let year = text.get(..4)?;
    let month = text.get(4..6)?;
    let day_and_hour = text.get(6..11)?;
    let long = format!("{year}-{month}-{day_and_hour}:{}:{}", text.get(11..13)?, text.get(13..)?);
    let since_1970 = humantime::parse_rfc3339(&long).ok()?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    Some(WallTime::from_millis(since_1970.as_millis().try_into().ok()?)).filter(|time| compact(*time) == text)
}

fn rfc_3339(time: WallTime) -> String {
    let seconds = (time.as_millis() / 1_000).clamp(0, END_OF_YEAR_9999).unsigned_abs();
    humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)).to_string()
}

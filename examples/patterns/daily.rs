//! A job at a time of day. Runs are due at whole periods after the first one, so it is enough to choose the first due time.

use std::time::Duration;

use quorate::Client;
use quorate::recipes::Leadership;
use quorate::service::BoxError;

pub const DAY: Duration = Duration::from_secs(24 * 3_600);

/// Returns the leadership of a job that is due `after_midnight` in UTC. Run the job with `term.every(DAY, work)`.
///
/// An existing schedule is kept, so that a restart does not skip a run that is overdue. To change the time of a deployed job, set its
/// node `next-run`. Deleting that node instead runs the job immediately, and from then on at that time of day.
pub async fn daily_at(client: &Client, path: &str, after_midnight: Duration) -> Result<Leadership, BoxError> {
    let (day, offset) = (i64::try_from(DAY.as_millis())?, i64::try_from(after_midnight.as_millis())?);
    let now = client.clock().now().wall.as_millis();
    let due = now + (offset - now).rem_euclid(day);
    client
        .create(format!("{path}/next-run"), format!(r#"{{"due":{due}}}"#))
        .with_parents()
        .if_absent()
        .await?;
    Ok(Leadership::new(client, path)?)
}

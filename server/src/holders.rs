//! `quorate lock` and `quorate leader`: show which clients hold a lock or a semaphore, or which one leads, and which ones wait.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::process::ExitCode;
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate::recipes::{Contender, RecipeError, Survey, survey};
use quorate::{Client, ErrorCode, SessionId, ZnodePath};

use crate::console::{self, errln};
use crate::dump::AccessOptions;
use crate::json;

/// How long the command waits for the servers.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The options of `quorate lock` and `quorate leader`.
#[derive(clap::Args, Clone, Debug)]
pub struct HoldersOptions {
    /// The path of the lock, semaphore or leader election
    path: String,
    #[command(flatten)]
    server: AccessOptions,
    /// Print one JSON document
    #[arg(long)]
    json: bool,
    /// Also print each client's znode, and its replica if you have the secret of embedded servers
    #[arg(long)]
    wide: bool,
}

/// How long `--json` waits for the names of replicas without `--wide`. An unresponsive member must not delay a script.
const QUICK_LOOKUP: Duration = Duration::from_millis(300);

/// What the clients contend for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Contested {
    /// A lock.
    Lock,
    /// The leader role in a leader election.
    Leadership,
}

/// Prints the client that holds the lock or leads, and those that wait, in order. Succeeds even if there are none.
pub async fn main(contested: Contested, options: HoldersOptions) -> ExitCode {
    let found = match read(&options).await {
        Ok(found) => found,
        Err(error) => {
            errln!("quorate: {error}");
            return ExitCode::FAILURE;
        }
    };
    let text = if options.json {
        let limit = if options.wide { Duration::MAX } else { QUICK_LOOKUP };
        let replicas = tokio::time::timeout(limit, options.server.replicas()).await.unwrap_or_default();
        format!("{}\n", json::contenders(&found, &replicas))
    } else if options.wide && !found.is_empty() {
        let table = text(contested, &options.path, &found, &TimeZone::system());
        widen(&table, &found, &options.server.replicas().await)
    } else {
        text(contested, &options.path, &found, &TimeZone::system())
    };
    if json::doubtful_lease(found.iter().map(|contender| &contender.path)).is_some() {
        errln!(
            "quorate: the servers do not know the number of permits, so the last client with a lease either holds one or is the next to acquire one"
        );
    }
    console::result(&text)
}

async fn read(options: &HoldersOptions) -> Result<Vec<Contender>, Box<dyn Error>> {
    let path = ZnodePath::parse(&options.path).map_err(|error| format!("{}: {error}", options.path))?;
    let client = options.server.connect().await?.with_timeout(ANSWER_TIMEOUT);
    let mut found = survey(&client, path.as_str()).await?;
    if let Some(semaphore) = json::semaphore_around(&path, !found.contenders.is_empty()) {
        found = survey_semaphore(&client, &semaphore).await?.unwrap_or(found);
    }
    // Ignore a failure to close: the result is already complete, and the session will expire.
    drop(client.close().await);
    match found {
        Survey { unreadable: count @ 1.., .. } => {
            Err(format!("the holder of {path} is unknown, because ACLs hide {count} of its clients; use --auth").into())
        }
        Survey { contenders, other_children: count @ 1.., .. } if contenders.is_empty() => {
            Err(format!(
                "the holder of {path} is unknown, because the names of its {count} children do not match any known lock or election \
                 recipe"
            )
            .into())
        }
        Survey { contenders, .. } => Ok(contenders),
    }
}

/// Returns the leases of a semaphore, followed by its waiters. Returns `None` if there are no leases that this client may list.
async fn survey_semaphore(client: &Client, path: &ZnodePath) -> Result<Option<Survey>, Box<dyn Error>> {
    let [leases, waiters] = json::SEMAPHORE_LISTS.map(|name| path.join(name));
    let mut found = match survey(client, leases?.as_str()).await {
        Err(RecipeError::Client(error)) if error.is(ErrorCode::NoAuth) => return Ok(None),
        found => found?,
    };
    if !found.contenders.first().is_some_and(|first| json::is_lease(&first.path)) {
        return Ok(None);
    }
    let waiting = survey(client, waiters?.as_str()).await?;
    found.contenders.extend(waiting.contenders);
    found.unreadable += waiting.unreadable;
    Ok(Some(found))
}

fn text(contested: Contested, path: &str, found: &[Contender], zone: &TimeZone) -> String {
    let (holds, nobody) = match contested {
        Contested::Lock => ("holds", "no client holds the lock"),
        Contested::Leadership => ("leads", "no client leads at"),
    };
    if found.is_empty() {
        return format!("{nobody} {path}\n");
    }
    let names: Vec<_> = found.iter().map(|contender| printable(&contender.name)).collect();
    let width = names.iter().map(|name| name.chars().count()).max().unwrap_or_default().max("client".len());
    let mut text = format!("       {:<width$}  {:<19}  {:<12}  session\n", "client", "joined", "token");
    let holders = json::holder_count(found.iter().map(|contender| &contender.path));
    let doubtful = json::doubtful_lease(found.iter().map(|contender| &contender.path));
    for (index, (contender, name)) in found.iter().zip(names).enumerate() {
        let state = match index {
            _ if doubtful == Some(index) => "maybe",
            _ if index < holders => holds,
            _ => "waits",
        };
        // Writing to a string does not fail.
        let _ = writeln!(
            text,
            "{state}  {name:<width$}  {:<19}  {:<12}  {:#x}",
            date(contender.joined_millis, zone),
            contender.joined.to_string(),
            contender.session.as_u64()
        );
    }
    text
}

/// Adds the columns `replica` and `znode` to the table of these contenders.
fn widen(table: &str, found: &[Contender], replicas: &BTreeMap<SessionId, String>) -> String {
    let mut cells = vec![("replica".to_owned(), "znode".to_owned())];
    for contender in found {
        let replica = replicas.get(&contender.session).map_or_default(String::as_str);
        cells.push((printable(replica), printable(contender.path.as_str())));
    }
    let left = table.lines().map(|line| line.chars().count()).max().unwrap_or_default();
    let middle = cells.iter().map(|(replica, _)| replica.chars().count()).max().unwrap_or_default();
    let rows = table.lines().zip(cells);
    rows.map(|(line, (replica, znode))| format!("{line:<left$}  {replica:<middle$}  {znode}\n")).collect()
}

/// Returns a name without characters that could control the terminal. Clients choose their own names, so a name is
/// untrusted input.
pub(crate) fn printable(name: &str) -> String {
    if name.is_empty() { "-".to_owned() } else { name.replace(char::is_control, "\u{fffd}") }
}

/// Formats a time in milliseconds since 1970. Returns the number itself if it is out of range.
fn date(millis: i64, zone: &TimeZone) -> String {
    match Timestamp::from_millisecond(millis) {
        Ok(time) => time.to_zoned_datetime(zone.clone()).strftime("%Y-%m-%d %H:%M:%S").to_string(),
        Err(_) => millis.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use quorate::{Epoch, Zxid};

    use super::*;

    #[test]
    fn holder_is_first_and_names_cannot_control_the_terminal() {
        let contender = |name: &str, counter| Contender {
            path: ZnodePath::parse("/l/x").unwrap(),
            name: name.to_owned(),
            session: SessionId::from_u64(0xab),
            joined: Zxid::new(Epoch::new(2), counter),
            joined_millis: 1_795_286_063_000,
        };
        let found = [contender("", 7), contender("worker\x1b[2J", 18)];
        assert_eq!(
            text(Contested::Lock, "/l", &found, &TimeZone::UTC),
            "       client      joined               token         session\n\
             holds  -           2026-11-21 18:34:23  2.7           0xab\n\
             waits  worker\u{fffd}[2J  2026-11-21 18:34:23  2.18          0xab\n"
        );
        assert_eq!(text(Contested::Leadership, "/l", &[], &TimeZone::UTC), "no client leads at /l\n");
    }
}

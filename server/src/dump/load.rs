use std::error::Error;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::process::ExitCode;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate::client::ClientError;
use quorate::types::{Condition, Write, WriteResult};
use quorate::{Client, CreateMode, ErrorCode};
use thiserror::Error;

use super::line::Line;
use super::sequence::Counters;
use super::{AccessOptions, PARALLEL, QUOTAS, report};
use crate::console::{megabytes, progress};
use crate::input;

/// The options of `quorate load`.
#[derive(clap::Args, Clone, Debug)]
pub struct LoadOptions {
    #[command(flatten)]
    server: AccessOptions,
    /// The file to read; standard input by default
    file: Option<PathBuf>,
}

/// How many nodes were created, replaced and ignored while loading a dump.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Loaded {
    /// The nodes that did not exist before.
    pub created: u64,
    /// The nodes whose data and ACLs were replaced.
    pub replaced: u64,
    /// The ephemeral nodes. They are not loaded, because they belong to their sessions.
    pub ignored: u64,
}

/// A line of a dump that could not be loaded. Requests are pipelined, so some later lines may have been loaded.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("line {line}: {reason}. The lines before it were loaded")]
pub struct LoadError {
    /// The number of the line, from 1.
    pub line: u64,
    /// Why the line is invalid, or why its node was refused.
    pub reason: String,
}

/// Creates the nodes of a dump, and replaces the data and the ACLs of those that exist.
pub async fn load(options: LoadOptions) -> ExitCode {
    report(store_all(&options).await)
}

/// The outcome of loading one line.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stored {
    Created,
    Replaced,
    Ignored,
}

impl Loaded {
    fn count(&mut self, stored: Stored) {
        match stored {
            Stored::Created => self.created += 1,
            Stored::Replaced => self.replaced += 1,
            Stored::Ignored => self.ignored += 1,
        }
    }
}

async fn store_all(options: &LoadOptions) -> Result<String, Box<dyn Error>> {
    let input: Box<dyn BufRead> = match &options.file {
        Some(file) => Box::new(BufReader::new(
            File::open(file).map_err(|error| format!("{}: {error}", file.display()))?,
        )),
        None => Box::new(io::stdin().lock()),
    };
    let client = options.server.connect().await?;
    let total = options.file.as_ref().and_then(|file| file.metadata().ok()).filter(|file| file.is_file());
    let total = total.map(|file| format!(" of {}", megabytes(file.len()))).unwrap_or_default();
    let bar = progress("loading", move |read| megabytes(read) + &total);
    let Loaded { created, replaced, ignored } = load_from(&client, bar.wrap_read(input)).await?;
    drop(bar);
    drop(client.close().await);
    Ok(format!("{created} nodes were created, {replaced} replaced, and {ignored} ephemeral ones ignored"))
}

/// Creates the nodes of the dump in `input`, and replaces the data and the ACLs of those that exist.
///
/// # Errors
///
/// Returns an error for the first line that cannot be read or stored, or if the dump was cut off.
pub async fn load_from(client: &Client, input: impl BufRead) -> Result<Loaded, LoadError> {
    let lines = input::lines(input)
        .zip(1..)
        .filter(|(text, _)| !text.as_ref().is_ok_and(|text| text.trim().is_empty()));
    let stores = stream::iter(lines).map(|(text, number)| async move {
        let stored = async {
            let line: Line = serde_json::from_str(&text.map_err(|error| error.to_string())?)
                .map_err(|error| error.to_string())?;
            let is_quota = line.path.strip_prefix(QUOTAS).is_some_and(|rest| rest.starts_with('/'));
            Ok((if is_quota { None } else { Some(store(client, &line).await?) }, line, number))
        };
        stored.await.map_err(|reason| LoadError { line: number, reason })
    });
    let mut stores = std::pin::pin!(stores.buffered(PARALLEL));
    let mut loaded = Loaded::default();
    let mut counters = Counters::default();
    let mut quotas = Vec::new();
    let mut is_open = false;
    let mut end = 1;
    while let Some((stored, line, number)) = stores.try_next().await? {
        is_open = (is_open || line.first) && !line.last;
        end = number + 1;
        counters.note(&line).map_err(|reason| LoadError { line: number, reason })?;
        match stored {
            Some(stored) => loaded.count(stored),
            None => quotas.push((line, number)),
        }
    }
    let at_end = |reason| LoadError { line: end, reason };
    // A quota could forbid the nodes that advance a counter.
    counters.advance(client).await.map_err(at_end)?;
    // There are no quotas below a chroot.
    if !quotas.is_empty() && client.exists(QUOTAS).await.map_err(|error| at_end(error.to_string()))?.is_some()
    {
        for (line, number) in quotas {
            loaded.count(store(client, &line).await.map_err(|reason| LoadError { line: number, reason })?);
        }
    }
    if is_open {
        let reason = "the dump is cut off, because no line is marked as the last; if you have deleted that line, delete the mark \"first\" too";
        return Err(at_end(reason.to_owned()));
    }
    Ok(loaded)
}

async fn store(client: &Client, line: &Line) -> Result<Stored, String> {
    if line.ephemeral.is_some() {
        return Ok(Stored::Ignored);
    }
    let data = line.data()?.map(Bytes::from);
    let acl = line.acl()?;
    let path = line.path.as_str();
    let to_error = |error| match error {
        ClientError::TooLarge { code: ErrorCode::BadArguments, .. } => {
            format!("{path}: {error}. `load` sends at most 1 MiB; use a backup")
        }
        error => format!("{path}: {error}"),
    };
    let create = Write::Create {
        path: path.into(),
        data: data.clone(),
        acl: acl.clone(),
        mode: CreateMode::PERSISTENT,
    };
    let written = match data {
        // Unlike a set, this stores nothing in a node that the servers will delete.
        Some(_) => client.multi().write(create).with_condition(Condition::OrReplace).await,
        None => client.multi().write(create).await,
    };
    match written {
        Ok(results) if matches!(results[..], [WriteResult::Created { .. }]) => return Ok(Stored::Created),
        Ok(_) => {}
        Err(error) if error.is(ErrorCode::NodeExists) => {
            client.set(path, []).without_data().await.map_err(to_error)?;
        }
        // The index of the operation means nothing to the user.
        Err(ClientError::Refused(refusal)) => return Err(to_error(refusal.code.into())),
        Err(error) => return Err(to_error(error)),
    }
    if !client.acl(path).await.is_ok_and(|(present, _)| present == acl) {
        client.set_acl(path, acl).await.map_err(to_error)?;
    }
    Ok(Stored::Replaced)
}

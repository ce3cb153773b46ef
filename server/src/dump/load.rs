use std::error::Error;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::process::ExitCode;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate::types::Write;
use quorate::{Client, CreateMode, ErrorCode};
use thiserror::Error;

use super::line::Line;
use super::{AccessOptions, PARALLEL, report};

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

async fn store_all(options: &LoadOptions) -> Result<String, Box<dyn Error>> {
    let input: Box<dyn BufRead> = match &options.file {
        Some(file) => Box::new(BufReader::new(
            File::open(file).map_err(|error| format!("{}: {error}", file.display()))?,
        )),
        None => Box::new(io::stdin().lock()),
    };
    let client = options.server.connect().await?;
    let Loaded { created, replaced, ignored } = load_from(&client, input).await?;
    drop(client.close().await);
    Ok(format!("{created} nodes were created, {replaced} replaced, and {ignored} ephemeral ones ignored"))
}

/// Creates the nodes of the dump in `input`, and replaces the data and the ACLs of those that exist.
///
/// # Errors
///
/// Returns an error for the first line that cannot be read or stored.
pub async fn load_from(client: &Client, input: impl BufRead) -> Result<Loaded, LoadError> {
    let stores = stream::iter(input.lines().zip(1..)).map(|(text, line)| async move {
        let stored = match text {
            Ok(text) => store(client, &text).await,
            Err(error) => Err(error.to_string()),
        };
        stored.map_err(|reason| LoadError { line, reason })
    });
    let count = |mut loaded: Loaded, stored| async move {
        match stored {
            Stored::Created => loaded.created += 1,
            Stored::Replaced => loaded.replaced += 1,
            Stored::Ignored => loaded.ignored += 1,
        }
        Ok(loaded)
    };
    stores.buffered(PARALLEL).try_fold(Loaded::default(), count).await
}

async fn store(client: &Client, line: &str) -> Result<Stored, String> {
    let line: Line = serde_json::from_str(line).map_err(|error| error.to_string())?;
    if line.ephemeral.is_some() {
        return Ok(Stored::Ignored);
    }
    let (data, acl) = (line.data()?.map(Into::into), line.acl()?);
    let path = line.path.as_str();
    let to_error = |error| format!("{path}: {error}");
    let create = Write::Create {
        path: path.into(),
        data: data.clone(),
        acl: acl.clone(),
        mode: CreateMode::PERSISTENT,
    };
    match client.write(create).await {
        Ok(_) => Ok(Stored::Created),
        Err(error) if error.is(ErrorCode::NodeExists) => {
            let set = client.set(path, data.as_deref().unwrap_or_default());
            let set = if data.is_none() { set.without_data() } else { set };
            set.await.map_err(to_error)?;
            client.set_acl(path, acl).await.map_err(to_error)?;
            Ok(Stored::Replaced)
        }
        Err(error) => Err(to_error(error)),
    }
}

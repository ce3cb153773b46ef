use std::error::Error;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::process::ExitCode;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use quorate::types::Write;
use quorate::{Client, CreateMode, ErrorCode};

use super::line::Line;
use super::{PARALLEL, ServerOptions, report};

/// The options of `quorate load`.
#[derive(clap::Args, Clone, Debug)]
pub struct LoadOptions {
    #[command(flatten)]
    server: ServerOptions,
    /// The file to read; standard input by default
    file: Option<PathBuf>,
}

/// Creates the nodes of a dump, and replaces the data and the ACLs of those that exist.
pub async fn load(options: LoadOptions) -> ExitCode {
    report(store_all(&options).await)
}

/// What was done with a line.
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
    let stores = stream::iter(input.lines().zip(1_u64..)).map(|(line, number)| {
        let client = client.clone();
        async move {
            let stored = match line {
                Ok(line) => store(&client, &line).await,
                Err(error) => Err(error.to_string()),
            };
            stored.map_err(|error| format!("line {number}: {error}. The lines before it were loaded"))
        }
    });
    let count = |mut counts: [u64; 3], stored| async move {
        if let Some(count) = counts.get_mut(stored as usize) {
            *count += 1;
        }
        Ok(counts)
    };
    let [created, replaced, ignored] = stores.buffered(PARALLEL).try_fold([0; 3], count).await?;
    drop(client.close().await);
    Ok(format!("{created} nodes were created, {replaced} replaced, and {ignored} ephemeral ones ignored"))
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

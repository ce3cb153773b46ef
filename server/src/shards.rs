//! `quorate shards`: shows which process owns which shards.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::process::ExitCode;

use quorate::recipes::{Mirror, Shards};
use quorate::{ErrorCode, ZnodePath};
use tokio::time::timeout;

use crate::console;
use crate::dump::AccessOptions;
use crate::holders::{ANSWER_TIMEOUT, printable};

/// The options of `quorate shards`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ShardsOptions {
    /// The path of the shards
    path: String,
    #[command(flatten)]
    server: AccessOptions,
}

pub(crate) async fn main(options: &ShardsOptions) -> ExitCode {
    console::outcome(read(options).await)
}

async fn read(ShardsOptions { path, server }: &ShardsOptions) -> Result<String, Box<dyn Error>> {
    let path = ZnodePath::parse(path).map_err(|error| format!("{path}: {error}"))?;
    let client = server.connect().await?.with_timeout(ANSWER_TIMEOUT);
    let count = match client.get(&path.join("count")?).linearizable().await {
        Err(error) if error.is(ErrorCode::NoNode) => None,
        node => node?.text().ok().and_then(|text| text.trim().parse::<u32>().ok()),
    };
    let count =
        count.filter(|count| *count <= Shards::MAX_COUNT).ok_or(format!("there are no shards at {path}"))?;
    let addresses = async |name| {
        let (nodes, _) = timeout(ANSWER_TIMEOUT, Mirror::of_children(&client, &path.join(name)?)).await??;
        let address = |node: &quorate::client::NodeData| String::from_utf8_lossy(&node.bytes()).into_owned();
        let nodes = nodes.nodes();
        let children = nodes.iter().filter(|(_, node)| node.stat.ephemeral_owner != quorate::SessionId::NONE);
        Ok::<BTreeMap<_, _>, Box<dyn Error>>(
            children.map(|(path, it)| (path.name().to_owned(), address(it))).collect(),
        )
    };
    let members = addresses("members").await?;
    let owners = addresses("owners").await?;
    // The result is complete, and the session would expire.
    drop(client.close().await);
    let mut rows: BTreeMap<_, _> = members.values().map(|address| (Some(address), Vec::new())).collect();
    for shard in 0..count {
        rows.entry(owners.get(&shard.to_string())).or_default().push(shard);
    }
    let mut text = format!("{:<24}  {:>5}  shards\n", "owner", "count");
    for (owner, shards) in rows {
        let owner = owner.map_or("(nobody)".to_owned(), |address| printable(address));
        writeln!(text, "{}", format!("{owner:<24}  {:>5}  {}", shards.len(), ranges(&shards)).trim_end())?;
    }
    Ok(text)
}

/// Formats rising numbers, as in `0-2,7`.
fn ranges(numbers: &[u32]) -> String {
    let ranges = numbers.chunk_by(|one, next| one + 1 == *next).filter_map(|run| match run {
        [first, .., last] => Some(format!("{first}-{last}")),
        single => single.first().map(u32::to_string),
    });
    ranges.collect::<Vec<_>>().join(",")
}

use std::error::Error;
use std::io::{self, BufWriter, Write as _};
use std::process::ExitCode;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use quorate::client::ClientError;
use quorate::{Client, ErrorCode, ZnodePath};

use super::line::Line;
use super::{PARALLEL, ServerOptions, report};

/// The options of `quorate dump`.
#[derive(clap::Args, Clone, Debug)]
pub struct DumpOptions {
    #[command(flatten)]
    server: ServerOptions,
    /// The top of the tree to write
    #[arg(default_value = "/")]
    path: String,
}

/// Writes a node and everything below it to the standard output, parents first.
pub async fn dump(options: DumpOptions) -> ExitCode {
    report(write(&options).await)
}

async fn write(options: &DumpOptions) -> Result<String, Box<dyn Error>> {
    ZnodePath::parse(&options.path).map_err(|error| format!("{}: {error}", options.path))?;
    let client = options.server.connect().await?;
    let mut out = BufWriter::new(io::stdout().lock());
    let (mut written, mut hidden) = (0_u64, 0_u64);
    // The nodes that are not written yet: a stream for each level.
    let mut levels = vec![stream::once(read(client.clone(), options.path.clone())).boxed()];
    while let Some(level) = levels.last_mut() {
        match level.next().await {
            None => drop(levels.pop()),
            Some(Ok(Some((line, has_children)))) => {
                serde_json::to_writer(&mut out, &line)?;
                out.write_all(b"\n")?;
                written += 1;
                if has_children {
                    levels.push(children(&client, &line.path, options.server.has_chroot()).await?);
                }
            }
            // It was deleted in the meantime.
            Some(Ok(None)) => {}
            Some(Err(error)) if error.is(ErrorCode::NoAuth) => hidden += 1,
            Some(Err(error)) => return Err(error.into()),
        }
    }
    out.flush()?;
    drop(client.close().await);
    if hidden > 0 {
        return Err(format!(
            "{written} nodes were written; {hidden} nodes and their subtrees were skipped because their ACLs deny access: use --auth"
        )
        .into());
    }
    Ok(format!("{written} nodes were written"))
}

type Node = Result<Option<(Line, bool)>, ClientError>;

/// Returns the children of a node, in the order of their names.
async fn children(
    client: &Client,
    parent: &str,
    has_chroot: bool,
) -> Result<BoxStream<'static, Node>, ClientError> {
    let mut names = match client.children(parent).await {
        Ok(children) => children.names,
        Err(error) if error.is(ErrorCode::NoNode) => Vec::new(),
        Err(error) => return Err(error),
    };
    names.sort_unstable();
    let parent = if parent == "/" { String::new() } else { parent.to_owned() };
    if parent.is_empty() && !has_chroot {
        // The servers keep `/zookeeper` themselves.
        names.retain(|name| **name != *"zookeeper");
    }
    let client = client.clone();
    let nodes = stream::iter(names).map(move |name| read(client.clone(), format!("{parent}/{name}")));
    Ok(nodes.buffered(PARALLEL).boxed())
}

/// Reads a node. Returns its line and whether it has children, or `None` if it does not exist.
async fn read(client: Client, path: String) -> Node {
    let reads =
        futures::try_join!(client.get(path.as_str()).into_future(), client.acl(path.as_str()).into_future());
    match reads {
        Ok((node, (acl, _))) => {
            let has_children = node.stat.num_children > 0;
            Ok(Some((Line::new(path, node.data.as_deref(), &acl, &node.stat), has_children)))
        }
        Err(error) if error.is(ErrorCode::NoNode) => Ok(None),
        Err(error) => Err(error),
    }
}

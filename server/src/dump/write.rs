use std::error::Error;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use quorate::client::ClientError;
use quorate::{Client, ErrorCode, ZnodePath};
use thiserror::Error;

use super::line::Line;
use super::{AccessOptions, PARALLEL, report};

/// The options of `quorate dump`.
#[derive(clap::Args, Clone, Debug)]
pub struct DumpOptions {
    #[command(flatten)]
    server: AccessOptions,
    /// The root of the subtree to dump
    #[arg(default_value = "/")]
    path: String,
}

/// How many nodes were written to a dump, and how many were skipped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Dumped {
    /// The nodes that were written.
    pub written: u64,
    /// The nodes that the client may not read. They were skipped, and so were their subtrees.
    pub hidden: u64,
    /// The nodes that were written without the password hashes of their ACLs, because the client lacks the ADMIN
    /// permission. Such nodes cannot be loaded.
    pub redacted: u64,
}

/// Why a dump ended early. Its output is incomplete, and the tree is unchanged.
#[derive(Debug, Error)]
pub enum DumpError {
    /// A node could not be read.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The output could not be written.
    #[error("cannot write the dump: {0}")]
    Output(#[from] io::Error),
}

/// Writes a node and everything below it to the standard output, parents first.
pub async fn dump(options: DumpOptions) -> ExitCode {
    report(write(&options).await)
}

async fn write(options: &DumpOptions) -> Result<String, Box<dyn Error>> {
    let top = ZnodePath::parse(&options.path).map_err(|error| format!("{}: {error}", options.path))?;
    let client = options.server.connect().await?;
    let out = BufWriter::new(io::stdout());
    let Dumped { written, hidden, redacted } =
        dump_to(&client, &top, options.server.has_chroot(), out).await?;
    drop(client.close().await);
    if hidden > 0 {
        return Err(format!(
            "{written} nodes were written; {hidden} nodes and their subtrees were skipped because their ACLs deny access: use --auth"
        )
        .into());
    }
    if redacted > 0 {
        return Err(format!(
            "{written} nodes were written; {redacted} of them cannot be loaded, because their ACLs hide password hashes: use --auth"
        )
        .into());
    }
    if written == 0 {
        return Err(format!("{top} does not exist, so nothing was written; check the path").into());
    }
    Ok(format!("{written} nodes were written"))
}

/// Writes the node `top` and everything below it to `out`, parents first. A dump of `/` leaves out `/zookeeper`, unless
/// `has_chroot` is set: below a chroot, `/zookeeper` is an ordinary node.
///
/// # Errors
///
/// Returns an error if a read fails for a reason other than an ACL or a missing node, or if `out` fails.
pub async fn dump_to(
    client: &Client,
    top: &ZnodePath,
    has_chroot: bool,
    mut out: impl Write,
) -> Result<Dumped, DumpError> {
    let mut dumped = Dumped::default();
    // The stack of a depth-first traversal: one stream of remaining siblings per level.
    let mut levels = vec![stream::once(read(client.clone(), top.to_string())).boxed()];
    while let Some(level) = levels.last_mut() {
        match level.next().await {
            None => drop(levels.pop()),
            Some(Ok(Some((line, has_children)))) => {
                serde_json::to_writer(&mut out, &line).map_err(io::Error::from)?;
                out.write_all(b"\n")?;
                dumped.written += 1;
                dumped.redacted += u64::from(line.is_redacted());
                if has_children {
                    levels.push(children(client, &line.path, has_chroot).await?);
                }
            }
            // The node does not exist, for example because it was deleted after its parent was listed.
            Some(Ok(None)) => {}
            Some(Err(error)) if error.is(ErrorCode::NoAuth) => dumped.hidden += 1,
            Some(Err(error)) => return Err(error.into()),
        }
    }
    out.flush()?;
    Ok(dumped)
}

type NodeRead = Result<Option<(Line, bool)>, ClientError>;

/// Returns the children of a node, in the order of their names.
async fn children(
    client: &Client,
    parent: &str,
    has_chroot: bool,
) -> Result<BoxStream<'static, NodeRead>, ClientError> {
    let mut names = match client.children(parent).await {
        Ok(children) => children.names,
        Err(error) if error.is(ErrorCode::NoNode) => Vec::new(),
        Err(error) => return Err(error),
    };
    names.sort_unstable();
    let parent = if parent == "/" { String::new() } else { parent.to_owned() };
    if parent.is_empty() && !has_chroot {
        // Leave out `/zookeeper`, because the servers maintain it themselves.
        names.retain(|name| **name != *"zookeeper");
    }
    let client = client.clone();
    let nodes = stream::iter(names).map(move |name| read(client.clone(), format!("{parent}/{name}")));
    Ok(nodes.buffered(PARALLEL).boxed())
}

/// Reads a node. Returns its line and whether it has children, or `None` if it does not exist.
async fn read(client: Client, path: String) -> NodeRead {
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

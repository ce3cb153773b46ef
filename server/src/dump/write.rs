use std::error::Error;
use std::io::{self, BufWriter, Write};
use std::process::ExitCode;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use quorate::client::ClientError;
use quorate::{Client, ErrorCode, Stat, ZnodePath};
use thiserror::Error;

use super::line::Line;
use super::{AccessOptions, PARALLEL, QUOTAS, report, sequence};
use crate::console::errln;
use crate::embedded::has_machines;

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
    let dump = Dump {
        client: &client,
        has_chroot: options.server.has_chroot(),
        out,
        has_marks: true,
        held: None,
        dumped: Dumped::default(),
    };
    let Dumped { written, hidden, redacted } = dump.run(&top).await?;
    if has_machines(&client).await {
        errln!("a dump does not include the replicated state machines; use `quorate backup` to save them");
    }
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

/// Writes the node `top` and everything below it to `out`, parents first, and then their quotas. It leaves out the rest of
/// `/zookeeper`, unless `has_chroot` is set: below a chroot, `/zookeeper` is an ordinary node.
///
/// # Errors
///
/// Returns an error if a read fails for a reason other than an ACL or a missing node, or if `out` fails.
pub async fn dump_to(
    client: &Client,
    top: &ZnodePath,
    has_chroot: bool,
    out: impl Write,
) -> Result<Dumped, DumpError> {
    Dump { client, has_chroot, out, has_marks: false, held: None, dumped: Dumped::default() }.run(top).await
}

struct Dump<'a, W> {
    client: &'a Client,
    has_chroot: bool,
    out: W,
    /// Whether the first and the last line are marked.
    has_marks: bool,
    /// The latest line. It is written once it is known whether it is the last.
    held: Option<Line>,
    dumped: Dumped,
}

impl<W: Write> Dump<'_, W> {
    async fn run(mut self, top: &ZnodePath) -> Result<Dumped, DumpError> {
        self.add_subtree(top.as_str()).await?;
        if !self.has_chroot && self.dumped.written > 0 && !top.as_str().starts_with("/zookeeper") {
            self.add_quotas(top).await?;
        }
        self.release(true)?;
        self.out.flush()?;
        Ok(self.dumped)
    }

    /// Adds the quotas of `top` and of the nodes below it, with the parents that they need.
    async fn add_quotas(&mut self, top: &ZnodePath) -> Result<(), DumpError> {
        let own = format!("{QUOTAS}{}", top.as_str().trim_end_matches('/'));
        let names = names(self.client, &own).await?;
        let ends =
            own.match_indices('/').map(|(at, _)| at).chain([own.len()]).filter(|end| *end > QUOTAS.len());
        if !names.is_empty() {
            for parent in ends.filter_map(|end| own.get(..end)) {
                if let Some((line, _)) = read(self.client.clone(), parent.to_owned()).await? {
                    self.add(line)?;
                }
            }
        }
        for name in names {
            self.add_subtree(&format!("{own}/{name}")).await?;
        }
        Ok(())
    }

    async fn add_subtree(&mut self, top: &str) -> Result<(), DumpError> {
        // The stack of a depth-first traversal: one stream of remaining siblings per level.
        let mut levels = vec![stream::once(read(self.client.clone(), top.to_owned())).boxed()];
        while let Some(level) = levels.last_mut() {
            match level.next().await {
                None => drop(levels.pop()),
                Some(Ok(Some((mut line, stat)))) => {
                    if stat.num_children > 0 {
                        let names = names(self.client, &line.path).await?;
                        let counter = sequence::counter(&stat);
                        let is_numbered = names.iter().any(|name| sequence::is_numbered(name, counter));
                        line.sequence =
                            Some(counter).filter(|counter| is_numbered && *counter > names.len() as u64);
                        levels.push(children(self.client, &line.path, names, self.has_chroot));
                    }
                    self.add(line)?;
                }
                // The node does not exist, for example because it was deleted after its parent was listed.
                Some(Ok(None)) => {}
                Some(Err(error)) if error.is(ErrorCode::NoAuth) => self.dumped.hidden += 1,
                Some(Err(error)) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn add(&mut self, mut line: Line) -> io::Result<()> {
        self.release(false)?;
        line.first = self.has_marks && self.dumped.written == 0;
        self.dumped.written += 1;
        self.dumped.redacted += u64::from(line.is_redacted());
        self.held = Some(line);
        Ok(())
    }

    fn release(&mut self, is_last: bool) -> io::Result<()> {
        let Some(mut line) = self.held.take() else { return Ok(()) };
        line.last = self.has_marks && is_last;
        serde_json::to_writer(&mut self.out, &line)?;
        self.out.write_all(b"\n")
    }
}

type NodeRead = Result<Option<(Line, Stat)>, ClientError>;

async fn names(client: &Client, parent: &str) -> Result<Vec<Box<str>>, ClientError> {
    match client.children(parent).await {
        Ok(children) => Ok(children.names),
        Err(error) if error.is(ErrorCode::NoNode) || error.is(ErrorCode::NoAuth) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// Returns the children of a node, in the order of their names.
fn children(
    client: &Client,
    parent: &str,
    mut names: Vec<Box<str>>,
    has_chroot: bool,
) -> BoxStream<'static, NodeRead> {
    names.sort_unstable();
    let parent = if parent == "/" { String::new() } else { parent.to_owned() };
    if parent.is_empty() && !has_chroot {
        // Leave out `/zookeeper`, because the servers maintain it themselves.
        names.retain(|name| **name != *"zookeeper");
    }
    let client = client.clone();
    let nodes = stream::iter(names).map(move |name| read(client.clone(), format!("{parent}/{name}")));
    nodes.buffered(PARALLEL).boxed()
}

/// Reads a node. Returns its line and its Stat, or `None` if it does not exist.
async fn read(client: Client, path: String) -> NodeRead {
    let reads =
        futures::try_join!(client.get(path.as_str()).into_future(), client.acl(path.as_str()).into_future());
    match reads {
        Ok((node, (acl, _))) => {
            Ok(Some((Line::new(path, node.data.as_deref(), &acl, &node.stat), node.stat)))
        }
        Err(error) if error.is(ErrorCode::NoNode) => Ok(None),
        Err(error) => Err(error),
    }
}

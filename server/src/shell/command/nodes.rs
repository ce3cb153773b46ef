use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_PAD_INDIFFERENT};
use bytes::Bytes;
use quorate::Acl;

use super::CommandCall;
use crate::shell::acl_text;
use crate::shell::answer::Style;
use crate::shell::client::{CallError, CreateKind, KeeperCode};
use crate::shell::error::{CommandError, client_message};

/// How many deletions are in progress at a time, unless -b sets another number.
const DEFAULT_BATCH: i32 = 1000;
/// How many nodes a recursive command lists before it needs their children.
const LISTED_AHEAD: usize = 128;
/// The longest time to live, in milliseconds: ZooKeeper keeps it in five bytes.
const MAX_TTL: i64 = 0xff_ffff_ffff;

type CommandResult = Result<(), CommandError>;

pub(super) fn create(call: &mut CommandCall<'_>) -> CommandResult {
    let kind = kind(call)?;
    let path = call.arg(0).to_owned();
    let data = call.args.arg(1).map(|data| Bytes::copy_from_slice(data.as_bytes()));
    let acl = match call.args.arg(2) {
        Some(text) => {
            let (acl, errors) = acl_text::parse(text);
            for error in errors {
                writeln!(call.err, "{error}")?;
            }
            acl
        }
        None => Acl::open(),
    };
    match call.client.create(&path, data, acl, kind) {
        Ok(created) => match call.out.style() {
            // As in zkCli, the confirmation goes to standard error.
            Style::ZkCli => writeln!(call.err, "Created {created}")?,
            Style::Quiet | Style::Json => call.out.value("created", created)?,
        },
        Err(error) => {
            if let CallError::Refused { code: code @ KeeperCode::INVALID_ACL, path } = &error {
                writeln!(call.err, "{}", client_message(*code, path.as_deref()))?;
            }
            return Err(error.into());
        }
    }
    Ok(())
}

pub(super) fn delete(call: &mut CommandCall<'_>) -> CommandResult {
    let mut version = call.number("v", -1)?;
    if let Some(old) = call.args.arg(1).map(str::to_owned) {
        call.deprecated("path [version]", "[-v version] path")?;
        version = parse_old_version(&old)?;
    }
    Ok(call.client.delete(call.arg(0), version)?)
}

/// Deletes a node and all its descendants, from the leaves up. This is not one transaction: other clients can change nodes in between.
pub(super) fn delete_all(call: &mut CommandCall<'_>) -> CommandResult {
    if call.name == "rmr" {
        writeln!(call.err, "The command 'rmr' has been deprecated. Please use 'deleteall' instead.")?;
    }
    let batch_size = usize::try_from(call.number("b", DEFAULT_BATCH)?).unwrap_or_default();
    let top = call.arg(0).to_owned();
    let mut paths = Vec::new();
    visit(call, &top, false, |_, path| {
        paths.push(path.to_owned());
        Ok(())
    })?;
    paths.reverse();
    // The root and the reserved `/zookeeper` subtree cannot be deleted. Below a chroot, that name is not reserved.
    let is_reserved = |path: &str| path == "/zookeeper" || path.starts_with("/zookeeper/");
    paths.retain(|path| path != "/" && (call.client.has_chroot() || !is_reserved(path)));
    match call.client.delete_all(&paths, batch_size)? {
        0 => Ok(()),
        _ => Err(CommandError::Malformed("Failed to delete some node(s) in the subtree!".to_owned())),
    }
}

pub(super) fn get(call: &mut CommandCall<'_>) -> CommandResult {
    let watch = watch(call, "path [watch]", "[-s] [-w] path")?;
    let found = call.client.data(call.arg(0), watch)?;
    let encoded = found.data.as_deref().and_then(|data| match (call.args.has("x"), call.args.has("b")) {
        (true, _) => Some(hex_dump(data)),
        (_, true) => Some(STANDARD.encode(data)),
        _ => None,
    });
    call.out.data(encoded.as_ref().map(String::as_bytes).or(found.data.as_deref()))?;
    if call.args.has("s") {
        call.out.stat(&found.stat)?;
    }
    Ok(())
}

pub(super) fn set(call: &mut CommandCall<'_>) -> CommandResult {
    let version = call.number("v", -1)?;
    let data = if call.args.has("b") {
        let invalid = |_| CommandError::Malformed("with -b, the data must be Base64".to_owned());
        STANDARD_PAD_INDIFFERENT.decode(call.arg(1)).map_err(invalid)?.into()
    } else {
        Bytes::copy_from_slice(call.arg(1).as_bytes())
    };
    let stat = call.client.set_data(call.arg(0), Some(data), version)?;
    if call.args.has("s") {
        call.out.stat(&stat)?;
    }
    Ok(())
}

pub(super) fn stat(call: &mut CommandCall<'_>) -> CommandResult {
    let watch = watch(call, "path [watch]", "[-w] path")?;
    let path = call.arg(0).to_owned();
    match call.client.exists(&path, watch)? {
        Some(stat) => Ok(call.out.stat(&stat)?),
        None => Err(CommandError::Refused { code: KeeperCode::NO_NODE, path: Some(path) }),
    }
}

pub(super) fn list(call: &mut CommandCall<'_>) -> CommandResult {
    let watch = watch(call, "path [watch]", "[-w] path")?;
    let path = call.arg(0).to_owned();
    if call.args.has("R") {
        return list_recursively(call, &path, watch);
    }
    let found = call.client.children(&path, watch)?;
    call.out.list("children", &found.children)?;
    if call.args.has("s") {
        call.out.stat(&found.stat)?;
    }
    Ok(())
}

pub(super) fn list_with_stat(call: &mut CommandCall<'_>) -> CommandResult {
    writeln!(call.err, "'ls2' has been deprecated. Please use 'ls [-s] path' instead.")?;
    let watch = call.args.has("w") || call.args.arg_count() > 1;
    let found = call.client.children(call.arg(0), watch)?;
    call.out.list("children", &found.children)?;
    Ok(call.out.stat(&found.stat)?)
}

pub(super) fn count(call: &mut CommandCall<'_>) -> CommandResult {
    let total = call.client.descendants(call.arg(0))?;
    Ok(call.out.value("count", total)?)
}

pub(super) fn sync(call: &mut CommandCall<'_>) -> CommandResult {
    let path = call.arg(0).to_owned();
    match call.client.sync(&path) {
        Ok(()) => Ok(writeln!(call.out, "Sync is OK")?),
        Err(error) => Err(error.into()),
    }
}

/// Visits a node and all its descendants in the order of zkCli: first all children of a node, then the descendants of the first child, and so on.
pub(super) fn visit(
    call: &mut CommandCall<'_>,
    top: &str,
    watch: bool,
    mut visitor: impl FnMut(&mut CommandCall<'_>, &str) -> CommandResult,
) -> CommandResult {
    // List the children first, so that nothing is printed if `top` does not exist.
    let first = call.client.children(top, watch)?;
    visitor(call, top)?;
    let mut stack = Vec::new();
    let mut listed = Some((top.to_owned(), first.children));
    while let Some((path, names)) = listed.take() {
        let children: Vec<String> = names.iter().map(|name| child_path(&path, name)).collect();
        for child in &children {
            visitor(call, child)?;
        }
        stack.extend(children.into_iter().rev().map(|child| (child, None)));
        for (path, request) in stack.iter_mut().rev().take(LISTED_AHEAD) {
            request.get_or_insert_with(|| call.client.request_children(path, watch));
        }
        if let Some((path, Some(request))) = stack.pop() {
            listed = match request?.wait() {
                Ok(found) => Some((path, found.children)),
                // Another client has deleted the node in the meantime.
                Err(error) if error.code() == Some(KeeperCode::NO_NODE) => Some((path, Vec::new())),
                Err(error) => return Err(error.into()),
            };
        }
    }
    Ok(())
}

fn list_recursively(call: &mut CommandCall<'_>, path: &str, watch: bool) -> CommandResult {
    visit(call, path, watch, |call, path| Ok(call.out.item("paths", path)?))
}

fn kind(call: &CommandCall<'_>) -> Result<CreateKind, CommandError> {
    let malformed = |text: &str| Err(CommandError::Malformed(text.to_owned()));
    let ephemeral = call.args.has("e");
    let sequential = call.args.has("s");
    let container = call.args.has("c");
    if container && (ephemeral || sequential) {
        return malformed(
            "-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential.",
        );
    }
    if let Some(ttl) = call.args.value("t") {
        let Ok(millis) = ttl.parse::<i64>() else { return malformed("-t argument must be a long value") };
        if ephemeral {
            return malformed("TTLs cannot be used with Ephemeral znodes");
        }
        if container {
            return malformed("TTLs cannot be used with Container znodes");
        }
        if !(1..=MAX_TTL).contains(&millis) {
            return malformed(&format!("ttl must be positive and cannot be larger than: {MAX_TTL}"));
        }
        return Ok(CreateKind::Ttl { sequential, millis });
    }
    Ok(match (container, ephemeral) {
        (true, _) => CreateKind::Container,
        (false, true) => CreateKind::Ephemeral { sequential },
        (false, false) => CreateKind::Persistent { sequential },
    })
}

/// Returns whether the command asks for a watch. It does if it has `-w` or a second argument (deprecated).
fn watch(call: &mut CommandCall<'_>, old: &str, new: &str) -> Result<bool, CommandError> {
    if call.args.arg_count() > 1 {
        call.deprecated(old, new)?;
        return Ok(true);
    }
    Ok(call.args.has("w"))
}

fn parse_old_version(text: &str) -> Result<i32, CommandError> {
    text.parse().map_err(|_| CommandError::Malformed("the version must be an int value".to_owned()))
}

fn child_path(path: &str, name: &str) -> String {
    format!("{}/{name}", path.trim_end_matches('/'))
}

/// Returns the table that zkCli prints for `get -x`.
fn hex_dump(data: &[u8]) -> String {
    if data.is_empty() {
        return String::new();
    }
    let hex = "-".repeat(49);
    let text = "-".repeat(16);
    let rule = format!("+--------+{hex}+{text}+");
    let columns = (0..16).map(|column| format!("{column:>3x}")).collect::<String>();
    let rows = data.chunks(16).enumerate().map(|(row, bytes)| {
        let digits: String = bytes.iter().map(|byte| format!(" {byte:02x}")).collect();
        let text: String =
            bytes.iter().map(|byte| if (32..127).contains(byte) { char::from(*byte) } else { '.' }).collect();
        format!("|{:08x}|{digits:<48} |{text:<16}|\n", row * 16)
    });
    format!("         +{hex}+\n         |{columns} |\n{rule}\n{}{rule}", rows.collect::<String>())
}

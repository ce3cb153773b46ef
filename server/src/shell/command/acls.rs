use std::io::Write as _;

use super::{CommandCall, nodes};
use crate::shell::acl_text;
use crate::shell::client::{CallError, KeeperCode};
use crate::shell::error::{CommandError, client_message};

pub(super) fn get(call: &mut CommandCall<'_>) -> Result<(), CommandError> {
    let found = call.client.acl(call.arg(0))?;
    call.out.acl(&found.acl)?;
    if call.args.has("s") {
        call.out.stat(&found.stat)?;
    }
    Ok(())
}

/// Sets an ACL. With -R it also sets the ACL of all descendants. If the server refuses one of these nodes, prints the
/// error, continues with the others, and fails at the end.
pub(super) fn set(call: &mut CommandCall<'_>) -> Result<(), CommandError> {
    let (acl, errors) = acl_text::parse(call.arg(1));
    for error in errors {
        writeln!(call.err, "{error}")?;
    }
    let version = call.number("v", -1)?;
    let path = call.arg(0).to_owned();
    if call.args.has("R") {
        if acl.entries().is_empty() {
            return Err(CommandError::Refused { code: KeeperCode::INVALID_ACL, path: None });
        }
        let mut refused = 0;
        nodes::visit(call, &path, false, |call, path| {
            match call.client.set_acl(path, acl.clone(), version) {
                Ok(_) => Ok(()),
                Err(CallError::Refused { code, path }) => {
                    refused += 1;
                    Ok(writeln!(call.out, "{}", client_message(code, path.as_deref()))?)
                }
                Err(error) => Err(error.into()),
            }
        })?;
        return match refused {
            0 => Ok(()),
            _ => Err(CommandError::Malformed(format!(
                "Failed to set the ACL of {refused} node(s) in the subtree!"
            ))),
        };
    }
    let stat = call.client.set_acl(&path, acl, version)?;
    if call.args.has("s") {
        call.out.stat(&stat)?;
    }
    Ok(())
}

//! Keeps `dynamicConfigFile` equal to the members, for operators' scripts. The log stays the only truth.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use quorate::Node;
use quorate::client::digest_identity;

use crate::input::{self, MAX_CONFIG_LEN};

/// How the last line begins. It has a hash of the lines before it, which shows whether someone has edited them.
const SEAL: &str = "# written by quorate: ";

/// Writes the file whenever the members change. At the start it leaves alone what an operator has written, because that may be an
/// edit that has not taken effect yet.
pub(super) async fn keep(node: Node, file: PathBuf) {
    let Ok(status) = node.until(|status| status.serving).await else { return };
    let mut members = status.members;
    let old = input::read(&file, MAX_CONFIG_LEN)
        .map(|old| String::from_utf8_lossy(&old).into_owned())
        .unwrap_or_default();
    let mut is_due = old.rsplit_once(SEAL).is_some_and(|(lines, _)| sealed(lines) == old);
    loop {
        let text = sealed(&format!("{members}\n"));
        if is_due && let Err(error) = replace(&file, &text) {
            tracing::warn!(
                "the new membership could not be written to the dynamicConfigFile {}, so that file is out of date: {error}",
                file.display()
            );
        }
        let Ok(status) =
            node.until_role_or_members(|status| status.serving && status.members != members).await
        else {
            return;
        };
        members = status.members;
        is_due = true;
    }
}

fn sealed(lines: &str) -> String {
    let hash = digest_identity(&format!(":{lines}")).id;
    format!("{lines}{SEAL}{}\n", hash.trim_start_matches(':'))
}

fn replace(file: &Path, text: &str) -> io::Result<()> {
    let file = fs::canonicalize(file)?;
    let new = file.with_extension("quorate-new");
    let mut written = File::create(&new)?;
    written.write_all(text.as_bytes())?;
    written.sync_all()?;
    fs::rename(new, file)
}

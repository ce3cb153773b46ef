//! Finds the default Kerberos realm as Java does. quorate reads nothing else in `krb5.conf`.

use std::fs;
use std::path::{Path, PathBuf};

use crate::config::LoginSettings;
use crate::error::RunError;
use crate::input::{self, MAX_CONFIG_LEN};

/// How many files are read at most, because a file may include itself.
const MAX_FILES: usize = 64;

/// Returns the default realm, or `None` if neither a Java property nor `krb5.conf` names one. Java ignores the variable `KRB5_CONFIG`.
///
/// Fails if a property names a `krb5.conf` that cannot be read. The machine's own file may be missing.
pub(super) fn default_realm(settings: &LoginSettings) -> Result<Option<String>, RunError> {
    if let Some(realm) = &settings.krb5_realm {
        return Ok(Some(realm.clone()));
    }
    let named = settings.krb5_file.as_deref();
    if let Some(file) = named
        && !(file.is_file() && input::read(file, MAX_CONFIG_LEN).is_ok())
    {
        let cause = "-Djava.security.krb5.conf names this file, but it cannot be read. Without its default_realm, a namesake in a \
                     different realm could get a user's identity. Make the file readable, or set -Djava.security.krb5.realm";
        return Err(RunError::Unusable { file: file.to_owned(), cause: cause.to_owned() });
    }
    let mut files_left = MAX_FILES;
    Ok(realm_in(named.unwrap_or(Path::new("/etc/krb5.conf")), &mut files_left))
}

/// Returns the first `default_realm` in a file or in those that it includes.
fn realm_in(file: &Path, files_left: &mut usize) -> Option<String> {
    *files_left = files_left.checked_sub(1)?;
    // Opening a named pipe would block the start.
    if !file.is_file() {
        return None;
    }
    let text = input::read_text(file, MAX_CONFIG_LEN).ok()?;
    let mut section = "";
    for line in text.lines().map(str::trim) {
        let realm = if line.starts_with('[') {
            section = line;
            None
        } else if let Some(path) = line.strip_prefix("include ") {
            realm_in(Path::new(path.trim()), files_left)
        } else if let Some(dir) = line.strip_prefix("includedir ") {
            included_files(dir.trim()).iter().find_map(|path| realm_in(path, files_left))
        } else {
            line.split_once('=')
                .filter(|(key, _)| section == "[libdefaults]" && key.trim() == "default_realm")
                .map(|(_, value)| value.trim().trim_matches(['"', '\'']).to_owned())
        };
        if realm.is_some() {
            return realm;
        }
    }
    None
}

/// Returns the files of an `includedir`, in order. As in Kerberos, backups such as `realm.conf.old` are left out.
fn included_files(dir: &str) -> Vec<PathBuf> {
    let is_included = |name: &str| {
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
        is_plain || !name.starts_with('.') && name.ends_with(".conf")
    };
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut files: Vec<_> = entries
        .filter(|entry| entry.file_name().to_str().is_some_and(is_included))
        .map(|entry| entry.path())
        .collect();
    files.sort();
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_realm_is_found_in_its_section_and_in_included_files() {
        let dir = tempfile::tempdir().unwrap();
        let main = dir.path().join("krb5.conf");
        let parts = dir.path().join("parts");
        fs::create_dir(&parts).unwrap();
        fs::write(parts.join("a.conf.old"), "[libdefaults]\ndefault_realm = OLD").unwrap();
        fs::write(parts.join("b.conf"), "[libdefaults]\ndefault_realm = INCLUDED").unwrap();
        let mut java = LoginSettings { krb5_file: Some(main.clone()), ..LoginSettings::default() };
        assert!(default_realm(&java).is_err());
        for (text, realm) in [
            ("[libdefaults]\r\n# default_realm = OLD\r\n\tdefault_realm=\"A.B\"\r\n", Some("A.B")),
            ("[appdefaults]\ndefault_realm = OTHER\n", None),
            (&format!("includedir {}\n[libdefaults]\nrdns = false", parts.display()), Some("INCLUDED")),
            (&format!("include {0}\ninclude {0}\ninclude /dev/zero", main.display()), None),
        ] {
            fs::write(&main, text).unwrap();
            assert_eq!(default_realm(&java).unwrap().as_deref(), realm, "{text}");
        }
        java.krb5_realm = Some("FLAG".to_owned());
        assert_eq!(default_realm(&java).unwrap().as_deref(), Some("FLAG"));
    }
}

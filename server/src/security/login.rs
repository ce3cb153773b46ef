//! Turns the settings for log-ins, and their JAAS file, into the rules of the client ports.

use std::path::Path;

use quorate_zookeeper::Access;

#[cfg(feature = "kerberos")]
use super::kerberos::add as with_kerberos;
use super::keytab::Keytab;
use crate::config::jaas::{self, Options, Property};
use crate::config::{JAAS, LoginSettings};
use crate::error::RunError;
use crate::input::{self, MAX_STORE_LEN};

/// Returns the options of one section of a JAAS file, if it has that section.
pub(crate) fn read_jaas(
    file: &Path,
    section: &str,
    property: Property<'_>,
) -> Result<Option<Options>, RunError> {
    let text = input::read_text(file, MAX_STORE_LEN)?;
    jaas::section(&text, section, property).map_err(|(line, expected)| RunError::Unusable {
        file: file.to_owned(),
        cause: format!("line {line} is missing {expected}"),
    })
}

/// How clients log in.
pub(crate) struct Logins {
    pub(crate) access: Access,
    /// The number of users with a password.
    pub(crate) users: usize,
    pub(crate) keytab: Option<Keytab>,
}

pub(crate) fn read(settings: &LoginSettings, mut warn: impl FnMut(String)) -> Result<Logins, RunError> {
    let mut access = Access::default().with_digest_algorithm(settings.digest_algorithm);
    access = settings.superusers.iter().fold(access, Access::with_superuser);
    access = settings.required_schemes.iter().fold(access, Access::requiring);
    access = settings.ensemble_names.iter().fold(access, Access::with_ensemble_name);
    if settings.keeps_failed_clients {
        access = access.keeping_failed_clients();
    }
    if settings.skips_acls {
        access = access.skipping_acls();
    }
    let Some((file, section)) = &settings.jaas else { return Ok(Logins { access, users: 0, keytab: None }) };
    let property = |name: &str| settings.properties.get(name).map(|value| value.0.clone());
    let options = read_jaas(file, section, &property)?.unwrap_or_default();
    check_flag(settings, file, section, &options, &property)?;
    let users = options.iter().filter_map(|(name, password)| Some((name.strip_prefix("user_")?, password)));
    let mut users: Vec<_> =
        users.chain(settings.super_password.iter().map(|password| ("super", &password.0))).collect();
    let unusable = |cause| RunError::Unusable { file: file.clone(), cause };
    let mut keytab = None;
    match (options.get("keyTab"), options.get("principal")) {
        (Some(file), Some(principal)) => {
            let file = Path::new(file.trim_prefix("file:"));
            let (with, used) = with_kerberos(access, settings, file, principal)?;
            access = with;
            keytab = Some(used);
            // With the principal `*`, ZooKeeper does not use Kerberos, and so accepts passwords.
            if principal != "*" && !users.is_empty() {
                warn(
                    "as in ZooKeeper, a server with a keytab accepts no passwords; remove the `user_` options from the JAAS file, and \
                     any SASLAuthenticationProvider.superPassword"
                        .to_owned(),
                );
                users.clear();
            }
        }
        (None, None) if users.is_empty() => {
            let error = unusable(format!(
                "it has no section {section:?} with user_NAME=\"password\", or with a keyTab"
            ));
            if settings.needs_sasl.is_some() {
                return Err(error);
            }
            warn(format!("nobody can log in by SASL: {error}"));
        }
        (None, None) => {}
        _ => {
            return Err(unusable(format!(
                "for Kerberos, its section {section:?} needs both a keyTab and a principal"
            )));
        }
    }
    let access = users.iter().fold(access, |access, (name, password)| access.with_user(*name, *password));
    Ok(Logins { access, users: users.len(), keytab })
}

/// Fails if a Java flag names another JAAS file than `file`, and its `section` does not have the same `options`. ZooKeeper reads only
/// the flag's file, so `file` may have passwords that were revoked long ago.
fn check_flag(
    settings: &LoginSettings,
    file: &Path,
    section: &str,
    options: &Options,
    property: Property<'_>,
) -> Result<(), RunError> {
    let Some(other) = &settings.jaas_of_flag else { return Ok(()) };
    if other == file {
        return Ok(());
    }
    let difference = match read_jaas(other, section, property).map(Option::unwrap_or_default) {
        Ok(others) if others == *options => return Ok(()),
        Ok(_) => format!("has a different section {section:?}"),
        Err(error) => format!("cannot be compared with it ({error})"),
    };
    let cause = format!(
        "the setting {JAAS} names this file, but the flag -D{JAAS} names {}, which {difference}. ZooKeeper reads only the flag, so \
         outdated passwords could log in. Remove the setting or the flag",
        other.display()
    );
    Err(RunError::Unusable { file: file.to_owned(), cause })
}

#[cfg(not(feature = "kerberos"))]
fn with_kerberos(_: Access, _: &LoginSettings, keytab: &Path, _: &str) -> Result<(Access, Keytab), RunError> {
    let cause =
        "this binary was built without Kerberos support; build it with --features kerberos".to_owned();
    Err(RunError::Unusable { file: keytab.to_owned(), cause })
}

//! Turns the settings for log-ins, and their JAAS file, into the rules of the client ports.

use std::path::Path;

use quorate_zookeeper::Access;

use crate::config::jaas::{self, Options, Property};
use crate::config::{LoginSettings, Properties};
use crate::input::{self, MAX_STORE_LEN};
use crate::run::RunError;

/// Returns the options of one section of a JAAS file, if it has that section.
pub(crate) fn read_jaas(
    file: &Path,
    section: &str,
    property: Property<'_>,
) -> Result<Option<Options>, RunError> {
    let text = Properties::decode(input::read(file, MAX_STORE_LEN)?);
    jaas::section(&text, section, property).map_err(|(line, expected)| RunError::Unusable {
        file: file.to_owned(),
        cause: format!("line {line} lacks {expected}"),
    })
}

pub(crate) fn access(settings: &LoginSettings, warn: impl FnOnce(String)) -> Result<Access, RunError> {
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
    let Some((file, section)) = &settings.jaas else { return Ok(access) };
    let property = |name: &str| settings.properties.get(name).map(|value| value.0.clone());
    let options = read_jaas(file, section, &property)?.unwrap_or_default();
    let users = options.iter().filter_map(|(name, password)| Some((name.strip_prefix("user_")?, password)));
    let users: Vec<_> =
        users.chain(settings.super_password.iter().map(|password| ("super", &password.0))).collect();
    let unusable = |cause| RunError::Unusable { file: file.clone(), cause };
    match (options.get("keyTab"), options.get("principal")) {
        (Some(keytab), Some(principal)) => {
            access = with_kerberos(access, settings, keytab.as_ref(), principal)?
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
    Ok(users.into_iter().fold(access, |access, (name, password)| access.with_user(name, password)))
}

#[cfg(feature = "kerberos")]
fn with_kerberos(
    access: Access,
    settings: &LoginSettings,
    keytab: &Path,
    principal: &str,
) -> Result<Access, RunError> {
    let service = quorate_zookeeper::Kerberos::new(&input::read(keytab, MAX_STORE_LEN)?, principal);
    let service =
        service.map_err(|error| RunError::Unusable { file: keytab.to_owned(), cause: error.to_string() })?;
    let service = if settings.removes_host { service.without_host() } else { service };
    Ok(access.with_kerberos(if settings.removes_realm { service.without_realm() } else { service }))
}

#[cfg(not(feature = "kerberos"))]
fn with_kerberos(_: Access, _: &LoginSettings, keytab: &Path, _: &str) -> Result<Access, RunError> {
    let cause = "this program has no Kerberos; build it with --features kerberos".to_owned();
    Err(RunError::Unusable { file: keytab.to_owned(), cause })
}

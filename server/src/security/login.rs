//! Turns the settings for log-ins, and their JAAS file, into the rules of the client ports.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use quorate_zookeeper::Access;

use super::differences;
use crate::config::jaas::{self, Options, Property};
use crate::config::{LoginSettings, Properties};
use crate::error::RunError;
use crate::input::{self, MAX_STORE_LEN};

/// Returns the options of one section of a JAAS file, if it has that section.
pub(crate) fn read_jaas(
    file: &Path,
    section: &str,
    property: Property<'_>,
) -> Result<Option<Options>, RunError> {
    let text = Properties::decode(input::read(file, MAX_STORE_LEN)?);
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

/// The keytab of a server.
pub(crate) struct Keytab {
    pub(crate) file: PathBuf,
    /// The realms of the keys with which the server starts.
    realms: BTreeSet<String>,
    /// Reads the file again. On error, the old keys stay in use.
    pub(crate) reload: Box<dyn Fn() -> Result<(), RunError> + Send>,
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
    let users = options.iter().filter_map(|(name, password)| Some((name.strip_prefix("user_")?, password)));
    let users: Vec<_> =
        users.chain(settings.super_password.iter().map(|password| ("super", &password.0))).collect();
    let unusable = |cause| RunError::Unusable { file: file.clone(), cause };
    let mut keytab = None;
    match (options.get("keyTab"), options.get("principal")) {
        (Some(file), Some(principal)) => {
            let file = Path::new(file.strip_prefix("file:").unwrap_or(file));
            let (with, used) = with_kerberos(access, settings, file, principal)?;
            (access, keytab) = (with, Some(used));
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
    let names = users.iter().map(|(name, _)| *name).collect();
    let realms = keytab.as_ref().map(|keytab| &keytab.realms);
    differences::warnings(settings, &options, &names, realms).into_iter().for_each(warn);
    let access = users.iter().fold(access, |access, (name, password)| access.with_user(*name, *password));
    Ok(Logins { access, users: users.len(), keytab })
}

#[cfg(feature = "kerberos")]
fn with_kerberos(
    access: Access,
    settings: &LoginSettings,
    keytab: &Path,
    principal: &str,
) -> Result<(Access, Keytab), RunError> {
    use quorate_zookeeper::{Kerberos, KeytabError};
    let unusable = |file: &Path, error: KeytabError| RunError::Unusable {
        file: file.to_owned(),
        cause: error.to_string(),
    };
    let keys = input::read(keytab, MAX_STORE_LEN)?;
    let mut service = Kerberos::new(&keys, principal).map_err(|error| unusable(keytab, error))?;
    if settings.removes_host {
        service = service.without_host();
    }
    if settings.removes_realm {
        service = service.without_realm();
    }
    if let Some(rules) = settings
        .name_rules
        .as_deref()
        .and_then(|rules| crate::config::auth_to_local::Rules::parse(rules).ok())
    {
        service = service.with_short_names(move |name, own_realm| rules.apply(name, own_realm));
    }
    let (access, file) = (access.with_kerberos(service.clone()), keytab.to_owned());
    let reload = move || {
        service.replace_keytab(&input::read(&file, MAX_STORE_LEN)?).map_err(|error| unusable(&file, error))
    };
    Ok((
        access,
        Keytab { file: keytab.to_owned(), realms: realms(&keys, principal), reload: Box::new(reload) },
    ))
}

/// Returns the realms in which `principal` has a key.
#[cfg(feature = "kerberos")]
fn realms(keytab: &[u8], principal: &str) -> BTreeSet<String> {
    use quorate_zookeeper::{Kerberos, KeytabError};
    // No principal has this name, so the error lists all that the keytab has.
    let Err(KeytabError::NoKey(owners)) = Kerberos::new(keytab, "@") else { return BTreeSet::new() };
    let realm_if_used = |owner: &String| {
        let (name, realm) = owner.rsplit_once('@')?;
        ["*", name, owner].contains(&principal).then(|| realm.to_owned())
    };
    owners.iter().filter_map(realm_if_used).collect()
}

#[cfg(not(feature = "kerberos"))]
fn with_kerberos(_: Access, _: &LoginSettings, keytab: &Path, _: &str) -> Result<(Access, Keytab), RunError> {
    let cause =
        "this binary was built without Kerberos support; build it with --features kerberos".to_owned();
    Err(RunError::Unusable { file: keytab.to_owned(), cause })
}

//! Turns a keytab and the settings for Kerberos into the service that accepts tickets.

use std::path::Path;

use quorate_zookeeper::{Access, Kerberos};

use super::keytab::Keytab;
use super::krb5;
use crate::config::auth_to_local::Rules;
use crate::config::{LoginSettings, printable};
use crate::error::RunError;
use crate::input::{self, MAX_STORE_LEN};

/// Lets clients log in with a ticket for `principal`, whose keys are in `keytab`.
pub(super) fn add(
    access: Access,
    settings: &LoginSettings,
    keytab: &Path,
    principal: &str,
) -> Result<(Access, Keytab), RunError> {
    let keys = input::read(keytab, MAX_STORE_LEN)?;
    let open = |principal: &str| Kerberos::new(&keys, principal).map_err(|error| unusable(keytab, error));
    let rules = settings.name_rules.as_deref().and_then(|rules| Rules::parse(rules).ok());
    let shortens_by_default =
        (settings.removes_host || settings.removes_realm) && rules.as_ref().is_none_or(Rules::has_default);
    let lacks_realm = principal != "*" && !principal.contains('@');
    let mut service = open(principal)?;
    if shortens_by_default || lacks_realm {
        let realm = default_realm(settings, &service, keytab)?;
        if lacks_realm {
            if !service.realms().contains(&realm) {
                let principal = printable(principal);
                let realm = printable(&realm);
                return Err(unusable(
                    keytab,
                    format!(
                        "it has no key for the JAAS file's principal {principal:?} in the default realm {realm:?}, and its other keys \
                         would admit the users of a different realm. Add the realm to the principal, or correct default_realm in krb5.conf"
                    ),
                ));
            }
            service = open(&format!("{principal}@{realm}"))?;
        }
        service = service.with_default_realm(realm);
    }
    if settings.removes_host {
        service = service.without_host();
    }
    if settings.removes_realm {
        service = service.without_realm();
    }
    if let Some(rules) = rules {
        service = service.with_short_names(move |name, default_realm| rules.apply(name, default_realm));
    }
    let access = access.with_kerberos(service.clone());
    let file = keytab.to_owned();
    let reload = move || {
        service.replace_keytab(&input::read(&file, MAX_STORE_LEN)?).map_err(|error| unusable(&file, error))
    };
    Ok((access, Keytab { file: keytab.to_owned(), reload: Box::new(reload) }))
}

/// Returns the default realm of the site, or else the only realm of the keys. A server in a container often has no `krb5.conf`.
fn default_realm(settings: &LoginSettings, service: &Kerberos, keytab: &Path) -> Result<String, RunError> {
    if let Some(realm) = krb5::default_realm(settings)? {
        return Ok(realm);
    }
    match <[String; 1]>::try_from(Vec::from_iter(service.realms())) {
        Ok([only]) => Ok(only),
        Err(realms) => Err(unusable(
            keytab,
            format!(
                "it has keys in the realms {realms:?}, and no default realm is set, so a namesake in one realm could get the identity \
                 of a user in another. Set default_realm in krb5.conf, or -Djava.security.krb5.realm"
            ),
        )),
    }
}

fn unusable(file: &Path, cause: impl ToString) -> RunError {
    RunError::Unusable { file: file.to_owned(), cause: cause.to_string() }
}

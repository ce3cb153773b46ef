//! Warns of the log-ins that quorate accepts although ZooKeeper refuses them, or gives them a different identity.
//!
//! Refusing them too would lock out the clients of a site that already runs quorate. No warning contains a password.
//! `config/differences.rs` has the warnings that need no files.

use std::collections::BTreeSet;

use super::krb5;
use crate::config::auth_to_local::Rules;
use crate::config::jaas::Options;
use crate::config::{LoginSettings, printable};

/// How many names one warning lists.
const MAX_NAMES: usize = 20;

/// Returns the warnings for a JAAS section with these `options`. `users` are the names of all users with a password, and
/// `realms` are those of the server's keys, if it has a keytab.
pub(super) fn warnings(
    settings: &LoginSettings,
    options: &Options,
    users: &BTreeSet<&str>,
    realms: Option<&BTreeSet<String>>,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if let Some(realms) = realms {
        warnings.extend(unusable_keytab(options));
        warnings.extend(other_realms(settings, options, realms));
    }
    // With the principal `*`, ZooKeeper does not use Kerberos, and so accepts passwords.
    if realms.is_some() && !has_any_principal(options) && !users.is_empty() {
        warnings.push(format!(
            "the users {} can log in with a password, although ZooKeeper ignores passwords on a server with a keytab. Unless you want \
             both mechanisms, remove the `user_` options from the JAAS file, and any SASLAuthenticationProvider.superPassword",
            list(users)
        ));
    } else if settings.super_password.is_some() && !options.contains_key("user_super") {
        warnings.push(
            "the user \"super\" can log in with the password in SASLAuthenticationProvider.superPassword, although ZooKeeper ignores \
             that setting unless the JAAS file has `user_super`. Remove the setting, or add `user_super` to confirm it"
                .to_owned(),
        );
    }
    // The provider's line is one of those that set `needs_sasl`. With any other of them, ZooKeeper does not start without it.
    if settings.needs_sasl.is_none() && !settings.skips_acls && (realms.is_some() || !users.is_empty()) {
        warnings.push(
            "ACL entries of the scheme `sasl` grant access, although ZooKeeper ignores them without its SASL provider. To confirm \
             that, write authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
                .to_owned(),
        );
    }
    warnings
}

fn has_any_principal(options: &Options) -> bool {
    options.get("principal").is_some_and(|principal| principal == "*")
}

/// Warns of a section with which ZooKeeper accepts no ticket at all.
fn unusable_keytab(options: &Options) -> Option<String> {
    let is_on = |name: &str| options.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"));
    let (cause, fix) = if has_any_principal(options) {
        ("has the principal \"*\"", "name this server's principal")
    } else if !is_on("useKeyTab") || !is_on("storeKey") {
        ("lacks useKeyTab=true or storeKey=true", "add both options")
    } else {
        return None;
    };
    Some(format!(
        "clients can log in with Kerberos, although ZooKeeper accepts no ticket if the JAAS section {cause}. To confirm that, {fix}"
    ))
}

/// Warns if the keys, which are for `realms`, give a role to a realm that ZooKeeper gives only to the default realm.
fn other_realms(settings: &LoginSettings, options: &Options, realms: &BTreeSet<String>) -> Vec<String> {
    let default = krb5::default_realm(&settings.properties);
    if default.as_ref().is_some_and(|default| realms.iter().all(|realm| realm == default)) {
        return Vec::new();
    }
    let theirs = match &default {
        Some(realm) => format!("the default realm {:?}", printable(realm)),
        None => {
            let file = printable(&krb5::file(&settings.properties).to_string_lossy());
            format!("the default realm (none was found in {file})")
        }
    };
    let (ours, mut warnings) = (list(realms), Vec::new());
    if has_shortening_default_rule(settings) {
        // A backslash would have to be doubled in `zoo.cfg`.
        let pattern =
            default.as_deref().map_or("REALM".to_owned(), |realm| printable(realm).replace('.', "[.]"));
        warnings.push(format!(
            "the rule DEFAULT of security.auth_to_local shortens the Kerberos names in the realm of this server's key, {ours}, \
             whereas ZooKeeper shortens those in {theirs}. A namesake in a different realm can therefore get a user's identity. Name \
             the realm of your users instead of DEFAULT: security.auth_to_local=RULE:[1:$1@$0](.*@{pattern})s/@.*//\
             RULE:[2:$1@$0](.*@{pattern})s/@.*//"
        ));
    }
    let lacks_realm = options.get("principal").is_some_and(|name| name != "*" && !name.contains('@'));
    if lacks_realm && (default.is_some() || realms.len() > 1) {
        warnings.push(format!(
            "the principal in the JAAS file has no realm, so this server accepts tickets for its keys in {ours}, whereas ZooKeeper \
             uses only the key in {theirs}. Add the realm to the principal"
        ));
    }
    warnings
}

/// Returns whether the rule `DEFAULT` is in use and changes identities.
fn has_shortening_default_rule(settings: &LoginSettings) -> bool {
    let has_default = |text: &str| Rules::parse(text).is_ok_and(|rules| rules.has_default());
    (settings.removes_host || settings.removes_realm)
        && settings.name_rules.as_deref().is_none_or(has_default)
}

fn list(names: &BTreeSet<impl AsRef<str>>) -> String {
    let shown: Vec<_> =
        names.iter().take(MAX_NAMES).map(|name| format!("{:?}", printable(name.as_ref()))).collect();
    match names.len().saturating_sub(MAX_NAMES) {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

//! The end of the report: the protections that a server will have.

use crate::config::{ClientAuth, PeerSecurity, ServerSettings};
use crate::security::login::Logins;

/// Returns one sentence for the optional features, and one for each protection. `hosts` are the names in the certificate for clients.
pub(super) fn lines(settings: &ServerSettings, logins: &Logins, hosts: &[String]) -> Vec<String> {
    let mut lines = Vec::from_iter(
        settings.enabled_features().map(|keys| format!("these optional settings are on: {keys}")),
    );
    lines.extend([login(settings, logins), acls(settings)]);
    let certificates = match settings.tls.clients.as_ref().map(|tls| tls.client_auth) {
        Some(ClientAuth::Need) => "clients need a certificate",
        Some(ClientAuth::Want) => "clients may present a certificate",
        _ => "clients present no certificate",
    };
    let tls = format!("{certificates}, and must connect to one of {hosts:?}");
    if let Some(plain) = &settings.clients.plain {
        lines.push(if settings.tls.has_unified_port {
            format!(
                "the client port {} is not encrypted, unless a client asks for TLS; then {tls}",
                plain.port
            )
        } else {
            format!("the client port {} is not encrypted", plain.port)
        });
    }
    if let Some(secure) = &settings.clients.secure {
        lines.push(format!("the client port {} is encrypted; {tls}", secure.port));
    }
    lines.push(match &settings.ensemble.security {
        _ if settings.ensemble.standalone => "there is no port for other servers".to_owned(),
        PeerSecurity::Tls(_) => {
            "the port for other servers is encrypted, and they need a certificate".to_owned()
        }
        _ => "the port for other servers is not encrypted; any process that reaches it can read and change all data"
            .to_owned(),
    });
    if let Some(address) = &settings.admin.address {
        let admin = &settings.admin;
        let encrypted = if admin.forces_https { "is encrypted" } else { "answers without encryption" };
        let callers = match (admin.users.is_empty(), admin.needs_certificate()) {
            (true, false) if settings.admin_shows_nodes(&settings.clients) => "need no log-in",
            (true, false) => "need no log-in, but see no nodes",
            (true, true) => "need a certificate",
            (false, false) => "need a password",
            (false, true) => "need a certificate and a password",
        };
        lines.push(format!("the admin server at {address} {encrypted}, and callers {callers}"));
    }
    lines.extend(
        settings
            .metrics
            .iter()
            .map(|at| format!("the port for metrics at {at} is not encrypted, and shows no nodes")),
    );
    lines
}

fn login(settings: &ServerSettings, Logins { users, keytab, .. }: &Logins) -> String {
    let required = &settings.login.required_schemes;
    let who = match &required[..] {
        [] => "no client has to log in".to_owned(),
        _ if required.iter().any(|scheme| scheme == "ip") => {
            "no client has to log in, because its address is enough".to_owned()
        }
        _ if required.iter().any(|scheme| scheme == "digest") => {
            format!(
                "every client must log in, by {}; but digest accepts any name and password",
                required.join(" or ")
            )
        }
        _ => format!("every client must log in, by {}", required.join(" or ")),
    };
    match (users, keytab) {
        (0, None) => who,
        (0, Some(_)) => format!("{who}; SASL accepts Kerberos tickets"),
        (_, None) => format!("{who}; SASL accepts the passwords of its users ({users})"),
        (_, Some(_)) => {
            format!("{who}; SASL accepts Kerberos tickets, and the passwords of its users ({users})")
        }
    }
}

fn acls(settings: &ServerSettings) -> String {
    if settings.login.skips_acls {
        return "ACLs do not apply: every client can read and change every node".to_owned();
    }
    let digest = settings
        .login
        .super_digest
        .iter()
        .filter_map(|digest| Some(format!("digest:{}", digest.split_once(':')?.0)));
    let superusers: Vec<_> = digest
        .chain(settings.login.super_subject.iter().map(|subject| format!("x509:{subject}")))
        .chain(settings.login.superusers.iter().map(|name| format!("sasl:{name}")))
        .collect();
    if superusers.is_empty() {
        "ACLs apply".to_owned()
    } else {
        format!("ACLs apply, except to {superusers:?}")
    }
}

//! Finds the Java flags that restrict TLS in ways that quorate does not enforce.
//!
//! Only the server and `quorate check` refuse them, so that the other commands work in a shell that has such flags.

use super::java::{JavaFlags, JavaRestriction, java_file};
use super::properties::parse_flag;
use super::{ClientAuth, Problem, Properties, ServerSettings};

const REVOCATION: &str = "com.sun.net.ssl.checkRevocation";
const PROTOCOLS: &str = "jdk.tls.server.protocols";
const SUITES: &str = "jdk.tls.server.cipherSuites";
const SECURITY_FILE: &str = "java.security.properties";

/// The keys of a security file that restrict TLS.
const DISABLING_KEYS: [&str; 2] = ["jdk.tls.disabledAlgorithms", "jdk.certpath.disabledAlgorithms"];

/// Returns the flags that would restrict a port of this server, and that `settings` does not repeat.
pub(super) fn restrictions(settings: &ServerSettings, java: &JavaFlags) -> Vec<JavaRestriction> {
    let clients = settings.tls.clients.as_ref();
    let admin = settings.admin.tls.as_ref();
    let verifies_certificates = settings.ensemble.security.stores().is_some()
        || clients.iter().chain(&admin).any(|tls| tls.client_auth != ClientAuth::None);
    // The servers use only TLS 1.3 with each other, and the admin server has no list of suites.
    let has_any_protocol = clients.or(admin).is_some_and(|tls| tls.protocols.is_empty());
    let has_any_suite = clients.is_some_and(|tls| tls.suites.is_empty());
    let mut found = Vec::new();
    for name in [REVOCATION, PROTOCOLS, SUITES, SECURITY_FILE] {
        let Some(flag) = java.last(name) else { continue };
        let value = &flag.value.0;
        let (risk, fix) = match name {
            _ if value.is_empty() => continue,
            REVOCATION if verifies_certificates && parse_flag(value) != Some(false) => (
                "would accept revoked certificates",
                "remove the flag, and use short-lived certificates or replace the CA instead",
            ),
            PROTOCOLS if has_any_protocol => {
                ("would accept other versions of TLS too", "write the versions into ssl.enabledProtocols")
            }
            SUITES if has_any_suite => {
                ("would accept other cipher suites too", "write the suites into ssl.ciphersuites")
            }
            SECURITY_FILE if has_any_protocol && (has_any_suite || clients.is_none()) => (
                "would accept algorithms that this file may disable",
                "write what you allow into ssl.enabledProtocols or ssl.ciphersuites",
            ),
            _ => continue,
        };
        let problem = Problem {
            file: flag.place.file.clone(),
            line: Some(flag.place.line),
            setting: Some(format!("-D{name}")),
            error: format!("quorate cannot enforce this flag, and {risk}"),
            fix: fix.to_owned(),
        };
        found.push(JavaRestriction {
            security_file: (name == SECURITY_FILE).then(|| java_file(value)),
            problem,
        });
    }
    found
}

/// Returns whether a security file of Java disables algorithms for TLS or for certificates.
pub(crate) fn disables_algorithms(file: &Properties) -> bool {
    file.entries().iter().any(|entry| DISABLING_KEYS.contains(&&*entry.key) && !entry.value.is_empty())
}

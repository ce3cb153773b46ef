//! The settings that name keys and certificates.

use std::fmt;
use std::path::PathBuf;

use super::settings::Settings;
use super::{Entry, Problem};

/// A password, or the hash of one.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Secret(pub(crate) String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("…")
    }
}

/// `ssl.clientAuth`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientAuth {
    /// Clients must present a certificate; the default.
    Need,
    /// Clients may present a certificate.
    Want,
    /// Clients are not asked for a certificate.
    None,
}

/// The TLS of a port for clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ClientTlsSettings {
    pub(crate) stores: Stores,
    pub(crate) client_auth: ClientAuth,
    /// The allowed versions and cipher suites. An empty list allows all.
    pub(crate) protocols: Vec<String>,
    pub(crate) suites: Vec<String>,
}

/// The files of one side of TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Stores {
    pub(crate) own: Store,
    /// The file with the private key, if `own` has only certificates.
    pub(crate) key: Option<PathBuf>,
    pub(crate) trusted: Option<Store>,
}

/// A file of PEM, PKCS12 or JKS. Its content shows which.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Store {
    /// How its keys begin, such as `ssl.keyStore`.
    pub(crate) name: String,
    pub(crate) file: PathBuf,
    pub(crate) password: Option<Secret>,
    pub(crate) password_file: Option<PathBuf>,
}

/// Parses the stores whose keys begin with `prefix`. Returns `None` if there is no key store.
pub(crate) fn parse(settings: &mut Settings, prefix: &str) -> Option<Stores> {
    let own = store(settings, format!("{prefix}.keyStore"));
    let trusted = store(settings, format!("{prefix}.trustStore"));
    let key = settings.text(&format!("{prefix}.keyStore.keyLocation")).map(PathBuf::from);
    Some(Stores { own: own?, key, trusted })
}

pub(crate) fn store(settings: &mut Settings, name: String) -> Option<Store> {
    let is_known =
        |entry: &Entry| ["JKS", "P12", "PEM", "PKCS12"].contains(&&*entry.value.to_ascii_uppercase());
    if let Some(entry) = settings.entry(&format!("{name}.type")).filter(|entry| !is_known(entry)) {
        let fix =
            "convert the store with keytool -importkeystore … -deststoretype PKCS12, and remove the line";
        settings.problem(Problem::at(&entry, "only PEM, PKCS12 and JKS are supported", fix));
    }
    let password = settings.text(&format!("{name}.password")).map(Secret);
    let password_file = settings.text(&format!("{name}.passwordPath")).map(PathBuf::from);
    Some(Store { file: settings.text(&format!("{name}.location"))?.into(), name, password, password_file })
}

pub(super) fn client_auth(settings: &mut Settings) -> ClientAuth {
    let Some(entry) = settings.entry("ssl.clientAuth") else { return ClientAuth::Need };
    match entry.value.to_ascii_lowercase().as_str() {
        "need" => ClientAuth::Need,
        "want" => ClientAuth::Want,
        "none" => ClientAuth::None,
        _ => {
            settings.problem(Problem::at(&entry, "unknown value", "write need, want or none"));
            ClientAuth::Need
        }
    }
}

/// Checks that the client port with TLS, which `entry` opens, has its files.
pub(super) fn check_port(settings: &mut Settings, entry: &Entry, stores: Option<&Stores>) {
    let Some(stores) = stores else {
        let fix =
            "write ssl.keyStore.location=/path/server.pem, a file with the private key and the certificates";
        return settings.problem(Problem::at(entry, "there is no certificate for this port", fix));
    };
    if stores.trusted.is_none() && client_auth(settings) != ClientAuth::None {
        let fix = "write ssl.trustStore.location=/path/ca.pem, or ssl.clientAuth=none if clients have no certificates";
        settings.problem(Problem::at(
            entry,
            "there are no CA certificates to verify client certificates",
            fix,
        ));
    }
}

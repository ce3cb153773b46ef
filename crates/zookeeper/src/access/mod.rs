//! Who may use a port, and how clients log in.
//!
//! | file | contents |
//! |---|---|
//! | `login` | the SASL exchange of one connection |
//! | `digest_md5` | the mechanism DIGEST-MD5, for servers and for clients |
//! | `kerberos` | the mechanism GSSAPI (feature `kerberos`) |

mod digest_md5;
#[cfg(feature = "kerberos")]
mod kerberos;
mod login;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate::client::digest_identity;
use quorate::types::Identity;
use sha2::{Digest as _, Sha256, Sha384, Sha512};

pub use digest_md5::DigestResponse;
#[cfg(feature = "kerberos")]
pub use kerberos::{Kerberos, KeytabError};
pub(crate) use login::{Login, Step};

/// The rules for the clients of a port. By default there is no SASL, and nobody has to log in.
#[derive(Clone, Default)]
pub struct Access {
    passwords: BTreeMap<String, String>,
    #[cfg(feature = "kerberos")]
    kerberos: Option<std::sync::Arc<Kerberos>>,
    superusers: BTreeSet<String>,
    required_schemes: BTreeSet<String>,
    ensemble_names: BTreeSet<String>,
    digest_algorithm: DigestAlgorithm,
    pub(crate) keeps_failed_clients: bool,
    skips_acls: bool,
    #[cfg(feature = "tokio-no-provider")]
    pub(crate) allows_plain: bool,
}

/// The hash in the identities of the scheme `digest`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum DigestAlgorithm {
    /// SHA-1, ZooKeeper's default. quorate's own clients always use it.
    #[default]
    Sha1,
    /// SHA-256.
    Sha256,
    /// SHA-384.
    Sha384,
    /// SHA-512.
    Sha512,
}

impl DigestAlgorithm {
    /// Returns the identity that `user:password` proves.
    #[must_use]
    pub fn identity(self, credentials: &str) -> Identity {
        let hash = match self {
            Self::Sha1 => return digest_identity(credentials),
            Self::Sha256 => STANDARD.encode(Sha256::digest(credentials)),
            Self::Sha384 => STANDARD.encode(Sha384::digest(credentials)),
            Self::Sha512 => STANDARD.encode(Sha512::digest(credentials)),
        };
        let user = credentials.split_once(':').map_or(credentials, |(user, _)| user);
        Identity::new("digest", &format!("{user}:{hash}"))
    }
}

impl Access {
    /// Adds a user who logs in by SASL with DIGEST-MD5, and then has the identity `sasl:NAME`. As in ZooKeeper, the user
    /// `super` passes every ACL entry of the scheme `sasl`.
    #[must_use]
    pub fn with_user(mut self, name: impl Into<String>, password: impl Into<String>) -> Self {
        self.passwords.insert(name.into(), password.into());
        self
    }

    /// Lets clients log in by SASL with a Kerberos ticket.
    #[cfg(feature = "kerberos")]
    #[must_use]
    pub fn with_kerberos(self, kerberos: Kerberos) -> Self {
        Self { kerberos: Some(kerberos.into()), ..self }
    }

    /// Lets the client with the identity `sasl:NAME` pass every ACL.
    #[must_use]
    pub fn with_superuser(mut self, name: impl Into<String>) -> Self {
        self.superusers.insert(name.into());
        self
    }

    /// Refuses the requests of a client until it has an identity of this scheme, or of another one that is required. quorate's own
    /// clients pass only with an identity of their connection: `x509` or `ip`.
    #[must_use]
    pub fn requiring(mut self, scheme: impl Into<String>) -> Self {
        self.required_schemes.insert(scheme.into());
        self
    }

    /// Adds a name of this ensemble. A client that expects another one, by the scheme `ensemble`, is disconnected without an
    /// answer, so that it tries its other addresses.
    #[must_use]
    pub fn with_ensemble_name(mut self, name: impl Into<String>) -> Self {
        self.ensemble_names.insert(name.into());
        self
    }

    /// Sets the hash for the scheme `digest`.
    #[must_use]
    pub fn with_digest_algorithm(self, digest_algorithm: DigestAlgorithm) -> Self {
        Self { digest_algorithm, ..self }
    }

    /// Keeps a client connected after its SASL log-in has failed, unless a scheme is required.
    #[must_use]
    pub fn keeping_failed_clients(self) -> Self {
        Self { keeps_failed_clients: true, ..self }
    }

    /// Makes every client a superuser.
    #[must_use]
    pub fn skipping_acls(self) -> Self {
        Self { skips_acls: true, ..self }
    }

    /// Lets a port with TLS accept clients without it too.
    #[cfg(feature = "tokio-no-provider")]
    #[must_use]
    pub fn allowing_plain(self) -> Self {
        Self { allows_plain: true, ..self }
    }

    pub(crate) fn has_sasl(&self) -> bool {
        #[cfg(feature = "kerberos")]
        if self.kerberos.is_some() {
            return true;
        }
        !self.passwords.is_empty()
    }

    /// Returns whether a client with these identities may send requests.
    pub(crate) fn admits(&self, identities: &[Identity]) -> bool {
        self.required_schemes.is_empty()
            || identities.iter().any(|identity| self.required_schemes.contains(&*identity.scheme))
    }

    /// Returns whether a client may continue that expects the ensemble `name`.
    pub(crate) fn is_ensemble(&self, name: &str) -> bool {
        name.is_empty() || self.ensemble_names.is_empty() || self.ensemble_names.contains(name)
    }

    pub(crate) fn digest_identity(&self, credentials: &str) -> Identity {
        self.digest_algorithm.identity(credentials)
    }

    pub(crate) fn is_superuser(&self, name: &str) -> bool {
        self.superusers.contains(name)
    }

    /// Returns the identity that every client has besides those of its connection.
    pub(crate) fn common_identity(&self) -> Option<Identity> {
        self.skips_acls.then(|| Identity::new("super", ""))
    }
}

/// Hides the passwords and keys.
impl fmt::Debug for Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access")
            .field("users", &self.passwords.keys())
            .field("required_schemes", &self.required_schemes)
            .finish_non_exhaustive()
    }
}

//! Reads the files that the settings for TLS and for log-ins name.

pub(crate) mod chain;
pub(crate) mod java_flags;
mod jks;
#[cfg(feature = "kerberos")]
mod kerberos;
pub(crate) mod keytab;
#[cfg(feature = "kerberos")]
mod krb5;
pub(crate) mod login;
pub(crate) mod stores;
pub(crate) mod trial;

const DAMAGED: &str = "it is corrupt, or is not a PEM, PKCS12 or JKS file";
const WRONG_PASSWORD: &str = "its password is wrong or missing";

/// The content of a store, in DER.
#[derive(Default)]
struct Content {
    key: Option<Vec<u8>>,
    /// The label of the key in PEM, unless it is PKCS8.
    key_label: Option<String>,
    chain: Vec<Vec<u8>>,
    /// The certificates that are trusted, if this is a trust store.
    others: Vec<Vec<u8>>,
    /// Whether some of `others` lack the attribute without which Java ignores a certificate in PKCS12.
    has_unmarked: bool,
}

impl Content {
    /// Chooses among the keys of a store, each with its chain. As in Java, one that is valid now is preferred, and the
    /// certificates of all of them are trusted.
    fn with_keys(mut keys: Vec<(Vec<u8>, Vec<Vec<u8>>)>, mut others: Vec<Vec<u8>>) -> Self {
        others.extend(keys.iter().filter_map(|(_, chain)| chain.first().cloned()));
        keys.sort_by_cached_key(|(_, chain)| !chain.first().is_some_and(|own| chain::is_valid_now(own)));
        let (key, chain) = keys.into_iter().next().unzip();
        Self { key, key_label: None, chain: chain.unwrap_or_default(), others, has_unmarked: false }
    }
}

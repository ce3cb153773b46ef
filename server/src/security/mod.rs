//! Reads the files that the settings for TLS and for log-ins name.

mod jks;
pub(crate) mod login;
pub(crate) mod stores;

const DAMAGED: &str = "it is damaged, or is not a file of PEM, PKCS12 or JKS";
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
}

//! Reads key stores and trust stores of PEM, PKCS12 and JKS, and converts them to the PEM that the library takes.

use std::collections::BTreeSet;
use std::path::Path;

use bytes::Bytes;
use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12ImportPolicy};
use pkcs8::EncryptedPrivateKeyInfoRef;
use quorate::hooks::Validity;
use quorate::transport::tcp::TlsConfig;
use quorate_zookeeper::{ClientTls, ClientTlsConfig};

use super::chain;
use super::{Content, DAMAGED, WRONG_PASSWORD, jks};
use crate::config::{ClientAuth, ClientTlsSettings, ServerSettings, Store, Stores};
use crate::error::RunError;
use crate::input::{self, MAX_STORE_LEN};

const CERTIFICATE: &str = "CERTIFICATE";
const KEY: &str = "PRIVATE KEY";

/// The files of one side of TLS, as PEM.
#[derive(Clone)]
pub(crate) struct Pem {
    pub(crate) chain: Bytes,
    pub(crate) key: Bytes,
    pub(crate) authorities: Option<Bytes>,
    /// That of the certificate that expires first, among the own one and those above it.
    pub(crate) validity: Validity,
    pub(crate) own_validity: Validity,
}

impl Pem {
    pub(crate) fn read(stores: &Stores) -> Result<Self, RunError> {
        let own = &stores.own;
        let mut content = read(own, &own.file)?;
        if let Some(file) = &stores.key {
            content = Content { chain: content.chain, ..read(own, file)? };
        }
        let Some(key) = &content.key else {
            let cause =
                format!("it has no private key; if that is in another file, write {}.keyLocation", own.name);
            return Err(unusable(stores.key.as_ref().unwrap_or(&own.file), cause));
        };
        let authorities = stores.trusted.as_ref().map(trusted_certificates).transpose()?;
        let authorities = authorities.map(|all| encode(CERTIFICATE, &all));
        let Some(own_validity) = content.chain.first().and_then(|own| chain::validity(own)) else {
            return Err(unusable(&own.file, "it has no certificate for its key"));
        };
        let chain = encode(CERTIFICATE, &content.chain);
        let validity =
            Validity::of_chain(&chain, authorities.as_deref().unwrap_or_default()).unwrap_or(own_validity);
        Ok(Self {
            chain,
            key: encode(content.key_label.as_deref().unwrap_or(KEY), std::slice::from_ref(key)),
            authorities,
            validity,
            own_validity,
        })
    }

    pub(crate) fn for_peers(self) -> TlsConfig {
        TlsConfig { authorities: self.authorities.unwrap_or_default(), chain: self.chain, key: self.key }
    }

    pub(crate) fn for_clients(self, auth: ClientAuth) -> ClientTlsConfig {
        let client_authorities = if auth != ClientAuth::None { self.authorities } else { None };
        let require_client_certificate = auth == ClientAuth::Need;
        ClientTlsConfig { chain: self.chain, key: self.key, client_authorities, require_client_certificate }
    }

    pub(crate) fn acceptor(self, settings: &ClientTlsSettings) -> Result<ClientTls, RunError> {
        let has = |list: &[String], name: &str| list.is_empty() || list.iter().any(|listed| listed == name);
        let is_allowed =
            |protocol: &str, suite: &str| has(&settings.protocols, protocol) && has(&settings.suites, suite);
        Ok(ClientTls::with_cipher_suites(&self.for_clients(settings.client_auth), is_allowed)?)
    }
}

pub(crate) fn read_authorities(store: &Store) -> Result<Bytes, RunError> {
    Ok(encode(CERTIFICATE, &trusted_certificates(store)?))
}

/// Returns a warning for each trust store in use that has certificates which quorate trusts and ZooKeeper ignores.
pub(crate) fn unmarked_authorities(settings: &ServerSettings) -> BTreeSet<String> {
    let ports = settings.tls.clients.iter().chain(&settings.admin.tls);
    let verifying = ports.filter(|tls| tls.client_auth != ClientAuth::None).map(|tls| &tls.stores);
    let stores =
        verifying.chain(settings.ensemble.security.stores()).filter_map(|stores| stores.trusted.as_ref());
    let warning = |store: &Store| {
        format!(
            "{} has certificates that are not marked as trusted. quorate accepts the peers and clients that they have signed, whereas \
             ZooKeeper ignores such certificates. Put the CA certificates that you trust into a PEM file, or add them with keytool",
            store.name
        )
    };
    stores
        .filter(|store| read(store, &store.file).is_ok_and(|content| content.has_unmarked))
        .map(warning)
        .collect()
}

fn trusted_certificates(store: &Store) -> Result<Vec<Vec<u8>>, RunError> {
    let all = read(store, &store.file)?.others;
    if all.is_empty() { Err(unusable(&store.file, "it has no certificate")) } else { Ok(all) }
}

fn read(store: &Store, file: &Path) -> Result<Content, RunError> {
    let password = match &store.password_file {
        Some(file) => input::read_secret(file)?,
        None => store.password.as_ref().map(|secret| secret.0.clone()).unwrap_or_default(),
    };
    let bytes = input::read(file, MAX_STORE_LEN)?;
    let content = if bytes.starts_with(jks::MAGIC) {
        jks::read(&bytes, &password)
    } else if matches!(bytes[..], [0x30, 0x80..=0x84, ..]) {
        pkcs12(&bytes, &password)
    } else {
        read_pem(&input::decode(&bytes), &password)
    };
    content.map_err(|cause| match cause {
        WRONG_PASSWORD => unusable(file, format!("{cause}; check {}.password", store.name)),
        _ => unusable(file, cause),
    })
}

fn unusable(file: &Path, cause: impl Into<String>) -> RunError {
    RunError::Unusable { file: file.to_owned(), cause: cause.into() }
}

fn pkcs12(bytes: &[u8], password: &str) -> Result<Content, &'static str> {
    use p12_keystore::error::Error;
    let open = |policy| {
        KeyStore::from_pkcs12(bytes, password, policy).map_err(|error| match error {
            Error::MacError(_) | Error::UnpadError | Error::Pkcs5Error(_) => WRONG_PASSWORD,
            Error::UnsupportedEncryptionScheme | Error::UnsupportedMacAlgorithm => {
                "its encryption is not supported; convert it to PEM with openssl pkcs12"
            }
            _ => DAMAGED,
        })
    };
    let mut store = open(Pkcs12ImportPolicy::Strict)?;
    let marked = store.entries().count();
    // Only keytool marks certificates as trusted.
    if store.private_key_chain().is_none() {
        store = open(Pkcs12ImportPolicy::Raw)?;
    }
    let mut keys = Vec::new();
    let mut others = Vec::new();
    for (_, entry) in store.entries() {
        match entry {
            KeyStoreEntry::Certificate(certificate) => others.push(certificate.as_der().to_vec()),
            KeyStoreEntry::PrivateKeyChain(own) => {
                let chain = own.certs().iter().map(|certificate| certificate.as_der().to_vec()).collect();
                keys.push((own.key().as_der().to_vec(), chain));
            }
            _ => {}
        }
    }
    Ok(Content { has_unmarked: store.entries().count() > marked, ..Content::with_keys(keys, others) })
}

fn read_pem(text: &str, password: &str) -> Result<Content, &'static str> {
    if text.contains("Proc-Type:") {
        return Err(
            "its key uses OpenSSL's legacy encryption, which is not supported; convert it with openssl pkcs8 -topk8",
        );
    }
    // No block has headers now. But a blank line would make the lines before it look like some.
    let blocks = pem::parse_many(text.replace(['\r', '\n'], " ")).map_err(|_| DAMAGED)?;
    if blocks.len() < text.matches("-----BEGIN ").count() {
        return Err("a PEM block has no END line, so the file may be truncated");
    }
    let mut content = Content::default();
    for block in &blocks {
        let label = block.tag();
        let der = block.contents().to_vec();
        match label {
            CERTIFICATE | "X509 CERTIFICATE" => content.chain.push(der),
            "ENCRYPTED PRIVATE KEY" => {
                let old = "the encryption of its key is not supported; convert it with openssl pkcs8 -topk8 -v2 aes256";
                let info = EncryptedPrivateKeyInfoRef::try_from(&der[..]).map_err(|_| old)?;
                content.key = Some(info.decrypt(password).map_err(|_| WRONG_PASSWORD)?.as_bytes().to_vec());
            }
            _ if label.ends_with(KEY) => {
                content.key = Some(der);
                content.key_label = Some(label.to_owned());
            }
            _ => {}
        }
    }
    content.others.clone_from(&content.chain);
    if blocks.is_empty() { Err(DAMAGED) } else { Ok(content) }
}

fn encode(label: &str, items: &[Vec<u8>]) -> Bytes {
    pem::encode_many(&items.iter().map(|der| pem::Pem::new(label, der.clone())).collect::<Vec<_>>()).into()
}

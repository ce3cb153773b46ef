//! Keeps the certificates of the ports current, and the keytab.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use jiff::Timestamp;
use quorate::Node;
use quorate::hooks::{ExpiryAlarm, Validity};
use quorate_zookeeper::ClientTls;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::config::{ClientTlsSettings, Stores};
use crate::error::RunError;
use crate::input::{self, MAX_STORE_LEN};
use crate::security::login::Keytab;
use crate::security::stores::Pem;

/// How often the files are compared with what was read. Their times would miss a swapped link, as Kubernetes makes one.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The certificates of all ports.
#[derive(Default)]
pub(super) struct Certificates {
    ports: Vec<Port>,
    /// The keytab, and a hash of its file when it was last read.
    keytab: Option<(Keytab, Option<u64>)>,
}

struct Port {
    /// The name that log messages use for the other side, such as "clients".
    peers: &'static str,
    stores: Stores,
    /// Uses certificates for new connections. On error, the old ones stay in use.
    replace: Box<dyn Fn(Pem) -> Result<(), RunError> + Send>,
    /// A hash of the files when they were last read.
    hash: u64,
    validity: Validity,
    alarm: ExpiryAlarm,
}

impl Certificates {
    /// Reads the files, and passes them to `open`. That returns its result, and the function that replaces the certificates.
    pub(super) fn add<T, Replace: Fn(Pem) -> Result<(), RunError> + Send + 'static>(
        &mut self,
        peers: &'static str,
        stores: &Stores,
        open: impl FnOnce(Pem) -> Result<(T, Replace), RunError>,
    ) -> Result<T, RunError> {
        let (hash, pem) = (hash(stores), Pem::read(stores)?);
        let validity = pem.validity;
        let (opened, replace) = open(pem)?;
        self.ports.push(Port {
            peers,
            stores: stores.clone(),
            replace: Box::new(replace),
            hash,
            validity,
            alarm: ExpiryAlarm::new(peers, format!("renew {}", stores.own.file.display())),
        });
        Ok(opened)
    }

    pub(super) fn acceptor(
        &mut self,
        peers: &'static str,
        settings: &ClientTlsSettings,
    ) -> Result<Arc<ClientTls>, RunError> {
        self.add(peers, &settings.stores, |pem| {
            let (tls, auth) = (Arc::new(pem.acceptor(settings)?), settings.client_auth);
            Ok((Arc::clone(&tls), move |pem: Pem| Ok(tls.replace(&pem.for_clients(auth))?)))
        })
    }

    pub(super) fn set_keytab(&mut self, keytab: Option<Keytab>) {
        self.keytab = keytab.map(|keytab| (keytab, None));
    }

    fn check_keytab(&mut self) {
        let Some((Keytab { file, reload }, known)) = &mut self.keytab else { return };
        let hash = hash_of([&*file]);
        match known.replace(hash) {
            Some(old) if old == hash => {}
            // The first check repeats the read of the start, because the file may have changed since then.
            old => match reload() {
                Ok(()) if old.is_none() => {}
                Ok(()) => tracing::info!("the keytab was read again"),
                Err(failure) => tracing::error!("cannot reload the keytab, keeping the old keys: {failure}"),
            },
        }
    }

    /// Reads the files again when they change, and at each SIGHUP. Keeps the first time at which a certificate expires in
    /// `expiry`, and lets `node` report an expired one. The signal is handled from this call on, even without certificates, because
    /// it would end the process.
    pub(super) fn keep_current(mut self, node: Node, expiry: Arc<AtomicI64>) -> impl Future<Output = ()> {
        let mut hangup = signal(SignalKind::hangup())
            .inspect_err(|error| tracing::error!("cannot handle SIGHUP: {error}"))
            .ok();
        async move {
            let mut is_forced = false;
            loop {
                let node = node.clone();
                let check = move || {
                    self.ports.iter_mut().for_each(|port| port.check(&node, is_forced));
                    self.check_keytab();
                    self
                };
                let Ok(checked) = spawn_blocking(check).await else { return };
                self = checked;
                expiry.store(
                    self.ports.iter().map(|port| port.validity.until).min().unwrap_or(0),
                    Ordering::Relaxed,
                );
                is_forced = timeout(CHECK_INTERVAL, next(hangup.as_mut())).await.is_ok();
                if is_forced && self.ports.is_empty() && self.keytab.is_none() {
                    tracing::info!("SIGHUP has no effect: there are no certificates");
                }
            }
        }
    }
}

async fn next(signal: Option<&mut Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => std::future::pending().await,
    }
}

impl Port {
    fn check(&mut self, node: &Node, is_forced: bool) {
        let (peers, hash) = (self.peers, hash(&self.stores));
        let now = Timestamp::now().as_second();
        // The store may have another key, which is still valid.
        let has_successor = || {
            self.validity.until < now
                && Pem::read(&self.stores)
                    .is_ok_and(|pem| pem.own_validity.until >= now && pem.validity != self.validity)
        };
        if self.hash != hash || is_forced || has_successor() {
            self.hash = hash;
            match Pem::read(&self.stores).and_then(|pem| (self.replace)(pem.clone()).map(|()| pem.validity)) {
                Ok(validity) => {
                    self.validity = validity;
                    tracing::info!("the certificates for {peers} were read again");
                }
                Err(failure) => tracing::error!(
                    "cannot reload the certificates for {peers}, keeping the old ones: {failure}"
                ),
            }
        }
        self.alarm.check(node, self.validity, now);
    }
}

fn hash(Stores { own, key, trusted }: &Stores) -> u64 {
    let stores = trusted.iter().chain([own]);
    hash_of(stores.flat_map(|store| store.password_file.iter().chain([&store.file])).chain(key))
}

fn hash_of<'a>(files: impl IntoIterator<Item = &'a PathBuf>) -> u64 {
    let mut hasher = DefaultHasher::new();
    files.into_iter().for_each(|file| input::read(file, MAX_STORE_LEN).ok().hash(&mut hasher));
    hasher.finish()
}

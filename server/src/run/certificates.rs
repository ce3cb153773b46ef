//! Keeps the certificates of the ports current, and the keytab.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use quorate::Node;
use quorate::hooks::ExpiryAlarm;
use quorate_zookeeper::ClientTls;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::trust_check::{TrustCheck, Verdict};
use crate::config::{ClientTlsSettings, Stores};
use crate::error::RunError;
use crate::input::{self, MAX_STORE_LEN};
use crate::security::keytab::Keytab;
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
    /// Only the port for other servers has one.
    trust_check: Option<TrustCheck>,
    /// A hash of the files when they were last read.
    hash: u64,
    /// Why these files are not in use, as it was logged.
    failure: Option<String>,
    in_use: Pem,
    alarm: ExpiryAlarm,
}

impl Certificates {
    /// Reads the files, and passes them to `open`. That returns its result, and the function that replaces the certificates.
    pub(super) fn add<T, Replace: Fn(Pem) -> Result<(), RunError> + Send + 'static>(
        &mut self,
        peers: &'static str,
        stores: &Stores,
        trust_check: Option<TrustCheck>,
        open: impl FnOnce(Pem) -> Result<(T, Replace), RunError>,
    ) -> Result<T, RunError> {
        let hash = hash(stores);
        let pem = Pem::read(stores)?;
        let (opened, replace) = open(pem.clone())?;
        self.ports.push(Port {
            peers,
            stores: stores.clone(),
            replace: Box::new(replace),
            trust_check,
            hash,
            failure: None,
            in_use: pem,
            alarm: ExpiryAlarm::new(peers, format!("renew {}", stores.own.file.display())),
        });
        Ok(opened)
    }

    pub(super) fn acceptor(
        &mut self,
        peers: &'static str,
        settings: &ClientTlsSettings,
    ) -> Result<Arc<ClientTls>, RunError> {
        self.add(peers, &settings.stores, None, |pem| {
            let tls = Arc::new(pem.acceptor(settings)?);
            let auth = settings.client_auth;
            Ok((Arc::clone(&tls), move |pem: Pem| Ok(tls.replace(&pem.for_clients(auth))?)))
        })
    }

    pub(super) fn set_keytab(&mut self, keytab: Option<Keytab>) {
        self.keytab = keytab.map(|keytab| (keytab, None));
    }

    fn check_keytab(&mut self) {
        let Some((Keytab { file, reload, .. }, known)) = &mut self.keytab else { return };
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

    /// Reads the files again when they change, and at each SIGHUP. Lets `node` report when a certificate expires. The signal is
    /// handled from this call on, even without certificates, because it would end the process.
    pub(super) fn keep_current(mut self, node: Node) -> impl Future<Output = ()> {
        let mut hangup = signal(SignalKind::hangup())
            .inspect_err(|error| tracing::error!(
                "cannot install the SIGHUP handler, so that signal may terminate the process instead of reloading the certificates: \
                 {error}"))
            .ok();
        async move {
            let mut is_forced = false;
            loop {
                let node = node.clone();
                let check = move || {
                    for port in self.ports.iter_mut() {
                        port.check(&node, is_forced);
                    }
                    self.check_keytab();
                    self
                };
                let Ok(checked) = spawn_blocking(check).await else { return };
                self = checked;
                is_forced = timeout(CHECK_INTERVAL, next(hangup.as_mut())).await.is_ok();
                if is_forced && self.ports.is_empty() && self.keytab.is_none() {
                    tracing::info!("SIGHUP has no effect: there are no certificates to reload");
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
        let peers = self.peers;
        let hash = hash(&self.stores);
        let now = Timestamp::now().as_second();
        let is_news = self.hash != hash || is_forced;
        if is_news || self.has_successor(now) {
            self.hash = hash;
            let failure = self.reload(is_forced).err();
            match &failure {
                None => tracing::info!("the certificates for {peers} were read again"),
                Some(_) if !is_news && failure == self.failure => {}
                Some(failure) => tracing::error!(
                    "cannot reload the certificates for {peers}, keeping the old ones: {failure}"
                ),
            }
            self.failure = failure;
        }
        self.alarm.check(node, self.in_use.validity, now);
    }

    /// Returns whether the chain in use has expired, and the store has a different key that is still valid.
    fn has_successor(&self, now: i64) -> bool {
        let validity = self.in_use.validity;
        validity.until < now
            && Pem::read(&self.stores)
                .is_ok_and(|pem| pem.own_validity.until >= now && pem.validity != validity)
    }

    /// Starts to use the files, or returns why not. `is_forced` skips the check of the trust store.
    fn reload(&mut self, is_forced: bool) -> Result<(), String> {
        let new = Pem::read(&self.stores).map_err(|error| error.to_string())?;
        let verdict =
            self.trust_check.as_ref().map_or(Verdict::Apply, |check| check.judge(&self.in_use, &new));
        if let Verdict::Postpone(reason) = &verdict
            && !is_forced
        {
            return Err(format!(
                "with the new files, this server's certificate does not verify against its trust store ({reason}), so the servers \
                 would reject each other. Replace the certificate too, or add the missing CA or intermediate certificate. To apply \
                 the files anyway, for example to revoke a CA immediately, send SIGHUP"
            ));
        }
        (self.replace)(new.clone()).map_err(|error| error.to_string())?;
        self.in_use = new;
        if let Verdict::Postpone(reason) | Verdict::Warn(reason) = verdict {
            tracing::warn!(
                "this server's certificate no longer verifies against its own trust store ({reason}); other servers with the same \
                 trust store reject its new connections"
            );
        }
        Ok(())
    }
}

fn hash(Stores { own, key, trusted }: &Stores) -> u64 {
    let stores = trusted.iter().chain([own]);
    hash_of(stores.flat_map(|store| store.password_file.iter().chain([&store.file])).chain(key))
}

fn hash_of<'a>(files: impl IntoIterator<Item = &'a PathBuf>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for file in files {
        input::read(file, MAX_STORE_LEN).ok().hash(&mut hasher);
    }
    hasher.finish()
}

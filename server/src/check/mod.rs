//! `quorate check`: finds everything that would keep a server from starting or from importing ZooKeeper's data. Changes nothing.

mod summary;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use jiff::Timestamp;
use quorate::hooks::try_handshake;
use quorate::transport::tcp::{Security, TcpConfig};

use crate::backup::import;
use crate::config::{ClientTlsSettings, Listen, Parsed, ServerPlan, ServerSettings, Store, Stores};
use crate::console;
use crate::error::RunError;
use crate::run::check_own_name;
use crate::security::stores::{Pem, read_authorities, unmarked_authorities};
use crate::security::{java_flags, login, trial};
use crate::setup::{self, Setup};

/// A session timeout that many clients ask for. It is kazoo's default.
const COMMON_SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// What was found, as lines.
#[derive(Default)]
struct Report {
    /// The files and variables that were read.
    read: Vec<String>,
    lines: Vec<String>,
    problems: usize,
    /// The protections that the server will have.
    summary: Vec<String>,
}

pub(crate) async fn main(file: &Path) -> ExitCode {
    let mut report = Report::default();
    if let Some(parsed) = report.check(setup::parse(file)) {
        report.check_sources(file, &parsed.settings);
        report.check_all(parsed).await;
    }
    let verdict = match report.problems {
        0 => "no problems".to_owned(),
        1 => "1 problem".to_owned(),
        count => format!("{count} problems"),
    };
    let mut lines: Vec<_> =
        report.read.iter().map(|source| format!("read: {source}")).chain(report.lines).collect();
    if report.problems == 0 {
        lines.extend(report.summary.iter().map(|line| format!("result: {line}")));
    }
    lines.push(format!("{}: {verdict}. Nothing was changed.\n", file.display()));
    let printed = console::result(&lines.join("\n"));
    if report.problems == 0 { printed } else { ExitCode::from(2) }
}

impl Report {
    fn problem(&mut self, text: impl Display) {
        let line = format!("problem: {text}");
        if !self.lines.contains(&line) {
            self.problems += 1;
            self.lines.push(line);
        }
    }

    fn note(&mut self, text: impl Display) {
        let line = format!("note: {text}");
        if !self.lines.contains(&line) {
            self.lines.push(line);
        }
    }

    fn has_read(&mut self, file: &Path) {
        let name = file.display().to_string();
        if !self.read.contains(&name) {
            self.read.push(name);
        }
    }

    fn check<T>(&mut self, result: Result<T, RunError>) -> Option<T> {
        match &result {
            Ok(_) => {}
            Err(RunError::InvalidConfig(invalid)) => {
                for problem in invalid.0.iter() {
                    self.problem(problem);
                }
            }
            Err(error) => self.problem(error),
        }
        result.ok()
    }

    fn check_sources(&mut self, file: &Path, settings: &ServerSettings) {
        self.has_read(file);
        if let Some(file) = &settings.ensemble.dynamic_file {
            self.has_read(file);
        }
        let java = setup::java_flags(file);
        for source in java.read.iter() {
            self.has_read(source.as_ref());
        }
        self.lines.extend(java.unread.iter().map(|source| format!("not read: {source}")));
        self.lines.push("not read: the unit or command line that starts ZooKeeper; if it has -D flags, pass them in JVMFLAGS".to_owned());
    }

    async fn check_all(&mut self, Parsed { mut settings, problems, warnings }: Parsed) {
        for problem in problems.iter() {
            self.problem(problem);
        }
        for warning in warnings.iter() {
            self.note(warning);
        }
        self.check_timing(&settings);
        self.check(java_flags::check(&settings));
        let logins = login::read(&settings.login, |text| self.note(text));
        let logins = self.check(logins);
        if let Some(logins) = &logins {
            if let Some((file, _)) = &settings.login.jaas {
                self.has_read(file);
            }
            if let Some(keytab) = &logins.keytab {
                self.has_read(&keytab.file);
            }
        }
        if let Some(backups) = settings.backups.as_ref().filter(|backups| !backups.dir.is_dir()) {
            self.problem(format!(
                "backup.dir={}: there is no such directory; create it",
                backups.dir.display()
            ));
        }
        for text in &unmarked_authorities(&settings) {
            self.note(text);
        }
        let mut hosts = Vec::new();
        if let Some(tls) = &settings.tls.clients {
            hosts = self.check_port(tls).await;
        }
        if let Some(tls) = &settings.admin.tls {
            self.check_port(tls).await;
        }
        let peer_pem = settings.ensemble.security.stores().and_then(|stores| self.check_stores(stores));
        if settings.data_dir.as_os_str().is_empty() {
            return self.check_ports(&settings);
        }
        if let Some(Setup { plan, .. }) = self.check(Setup::new(settings.clone(), Vec::new())) {
            for warning in plan.warnings.iter() {
                self.note(warning);
            }
            let myid = settings.data_dir.join("myid");
            if myid.exists() {
                self.has_read(&myid);
            }
            if let Some(peers) = &plan.peers
                && let Some(warning) = check_own_name(peers).await
            {
                self.note(warning);
            }
            self.check_peers(&plan, peer_pem).await;
            if let Some(host) = plan.clients.plain.as_ref().and_then(Listen::only_host)
                && let Err(error) = tokio::net::TcpListener::bind((host, 0)).await
            {
                self.problem(format!(
                    "the client port cannot listen at {host:?}: {error}; write an address of this machine into clientPortAddress, or \
                     remove the host from the client address in this server's `server.` line"
                ));
            }
            settings.clients = plan.clients;
        }
        self.check_ports(&settings);
        if setup::has_zookeeper_data(&settings) {
            self.check_data(&settings);
        }
        self.summary = logins.map(|logins| summary::lines(&settings, &logins, &hosts)).unwrap_or_default();
    }

    /// Notes if a leader is replaced too slowly for common sessions, by the rule in `server/docs/sizing.md`.
    fn check_timing(&mut self, settings: &ServerSettings) {
        let timing = &settings.timing;
        let election = timing.tick.saturating_mul(timing.sync_limit);
        let safe = election.saturating_mul(4);
        let granted = COMMON_SESSION_TIMEOUT.max(timing.session_min).min(timing.session_max);
        if settings.ensemble.servers.len() > 1 && granted < safe {
            self.note(format!(
                "a silent leader is replaced only after {election:?} (tickTime × syncLimit), so clients whose session timeout is below \
                 {safe:?} can lose their locks when the leader's machine fails; on one network, write tickTime=500, syncLimit=5, \
                 initLimit=40 and maxSessionTimeout=40000 (see server/docs/sizing.md)"
            ));
        }
    }

    /// Runs the handshake between servers, with this server's stores on both sides.
    async fn check_peers(&mut self, plan: &ServerPlan, pem: Option<Pem>) {
        let Some((peers, pem)) = plan.peers.as_ref().zip(pem) else { return };
        let cluster = plan.node.peer.cluster;
        let unused = (Ipv4Addr::LOCALHOST, 0).into();
        let security = Security::MutualTls(pem.for_peers());
        let config = TcpConfig::new(cluster, plan.server(), unused, peers.addresses.clone(), security);
        match self.check(try_handshake(&config).await.map_err(RunError::from)) {
            Some(Err(reason)) if reason.starts_with("no trusted authority") => self.problem(
                "no authority in ssl.quorum.trustStore issued the certificate in ssl.quorum.keyStore; add the issuing CA to the \
                 trust store, or the missing intermediate certificates to the key store",
            ),
            Some(Err(reason)) if reason.starts_with("a signature is wrong") => self.problem(
                "no authority in ssl.quorum.trustStore verifies the certificate in ssl.quorum.keyStore, although a CA there has its \
                 issuer's name; add the CA certificate that signed it, whose key needs at least 2,048 bits if it is RSA",
            ),
            Some(Err(reason)) => self.problem(format!(
                "the servers would reject each other, because a test handshake with ssl.quorum.keyStore and ssl.quorum.trustStore \
                 failed: {reason}"
            )),
            _ => {}
        }
    }

    /// Runs the handshakes of a port for clients. Returns the names in its certificate.
    async fn check_port(&mut self, tls: &ClientTlsSettings) -> Vec<String> {
        let Some(pem) = self.check_stores(&tls.stores) else { return Vec::new() };
        if self.check(pem.clone().acceptor(tls)).is_none() {
            return Vec::new();
        }
        let trial = trial::run(&pem, tls).await;
        for text in trial.problems.iter() {
            self.problem(text);
        }
        for text in trial.notes.iter() {
            self.note(text);
        }
        trial.hosts
    }

    fn check_ports(&mut self, settings: &ServerSettings) {
        let ports = [
            ("clientPort", settings.clients.plain.as_ref().map(|plain| plain.port)),
            ("secureClientPort", settings.clients.secure.as_ref().map(|secure| secure.port)),
            ("admin.serverPort", settings.admin.address.as_ref().map(|admin| admin.port)),
            ("metricsProvider.httpPort", settings.metrics.as_ref().map(|metrics| metrics.port)),
        ];
        let mut seen = BTreeMap::new();
        for (key, port) in ports {
            if let Some(other) = port.filter(|port| *port != 0).and_then(|port| seen.insert(port, key)) {
                self.problem(format!("{key} is the same as {other}; change one of them"));
            }
        }
    }

    fn check_stores(&mut self, stores: &Stores) -> Option<Pem> {
        let Some(pem) = self.check(Pem::read(stores)) else {
            self.check(stores.trusted.as_ref().map(read_authorities).transpose());
            return None;
        };
        for Store { file, password_file, .. } in [&stores.own].into_iter().chain(&stores.trusted) {
            for file in [file].into_iter().chain(password_file).chain(&stores.key) {
                self.has_read(file);
            }
        }
        let now = Timestamp::now().as_second();
        let file = stores.own.file.display();
        if now < pem.own_validity.from {
            self.problem(format!("the certificate in {file} is not valid yet; check the clocks"));
        }
        if let Some(warning) = pem.validity.expiry_warning(now) {
            let which = if pem.validity == pem.own_validity {
                "the certificate"
            } else {
                "a CA certificate for the certificate"
            };
            let text = format!("{which} in {file} {warning}; renew it");
            if pem.own_validity.until < now { self.problem(text) } else { self.note(text) }
        }
        Some(pem)
    }

    fn check_data(&mut self, settings: &ServerSettings) {
        let read = import::read_directory(&settings.data_dir, settings.data_log_dir.as_deref(), false, false);
        let Some((imported, findings)) = self.check(read) else { return };
        for dir in settings.data_log_dir.iter().chain([&settings.data_dir]) {
            self.has_read(&dir.join("version-2"));
        }
        self.note(format!(
            "ZooKeeper's data has {} nodes and {} sessions, and can be imported",
            imported.nodes, imported.sessions
        ));
        for text in import::advice(&findings, settings).iter() {
            self.note(text);
        }
    }
}

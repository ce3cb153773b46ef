//! `quorate check`: finds everything that would keep a server from starting or from importing ZooKeeper's data. Changes nothing.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::ExitCode;

use jiff::Timestamp;
use quorate::transport::tcp::TcpConfig;

use crate::backup::import;
use crate::config::{Additions, Parsed, Stores, ZooCfg};
use crate::console;
use crate::run::{self, RunError, Setup};
use crate::security::login;
use crate::security::stores::Pem;

/// What was found, as lines.
#[derive(Default)]
struct Report {
    lines: Vec<String>,
    problems: usize,
}

pub(crate) fn main(file: &Path) -> ExitCode {
    let mut report = Report::default();
    if let Some(parsed) = report.check(run::parse(file)) {
        report.check_all(parsed);
    }
    let verdict = match report.problems {
        0 => "no problems".to_owned(),
        1 => "1 problem".to_owned(),
        count => format!("{count} problems"),
    };
    report.lines.push(format!("{}: {verdict}. Nothing was changed.\n", file.display()));
    let printed = console::result(&report.lines.join("\n"));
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
        self.lines.push(format!("note: {text}"));
    }

    fn check<T>(&mut self, result: Result<T, RunError>) -> Option<T> {
        match &result {
            Ok(_) => {}
            Err(RunError::InvalidConfig(invalid)) => {
                invalid.0.iter().for_each(|problem| self.problem(problem))
            }
            Err(error) => self.problem(error),
        }
        result.ok()
    }

    fn check_all(&mut self, Parsed { cfg, additions, problems, warnings }: Parsed) {
        problems.iter().for_each(|problem| self.problem(problem));
        warnings.iter().for_each(|warning| self.note(warning));
        let access = login::access(&additions.login, |text| self.note(text));
        self.check(access);
        self.check_ports(&cfg);
        if let Some(backups) = cfg.backups.as_ref().filter(|backups| !backups.dir.is_dir()) {
            self.problem(format!(
                "backup.dir={}: there is no such directory; create it",
                backups.dir.display()
            ));
        }
        for tls in additions.client_tls.iter().chain(&additions.admin.tls) {
            if let Some(pem) = self.check_stores(&tls.stores) {
                self.check(pem.acceptor(tls));
            }
        }
        let peer_pem = additions.peer_stores.as_ref().and_then(|stores| self.check_stores(stores));
        if peer_pem.as_ref().is_some_and(Pem::has_other_issuer) {
            self.problem("no authority in ssl.quorum.trustStore has issued the certificate in ssl.quorum.keyStore; add it to the trust store, or the missing certificates to the key store");
        }
        if cfg.data_dir.as_os_str().is_empty() {
            return;
        }
        if let Some(Setup { plan, .. }) = self.check(Setup::new(cfg.clone(), additions.clone(), Vec::new())) {
            plan.warnings.iter().for_each(|warning| self.note(warning));
            if let Some(peers) = plan.peers.as_ref().filter(|_| peer_pem.is_some()) {
                let (cluster, unused) = (plan.node.peer.cluster, (Ipv4Addr::LOCALHOST, 0).into());
                self.check(run::peer_security(peers, additions.peer_stores.as_ref()).and_then(|security| {
                    Ok(TcpConfig::new(cluster, plan.server(), unused, peers.addresses.clone(), security)
                        .check_certificates()?)
                }));
            }
        }
        if run::has_zookeeper_data(&cfg) {
            self.check_data(&cfg, &additions);
        }
    }

    fn check_ports(&mut self, cfg: &ZooCfg) {
        let ports = [
            ("clientPort", cfg.clients.plain.as_ref().map(|plain| plain.port)),
            ("secureClientPort", cfg.clients.secure.as_ref().map(|secure| secure.listen.port)),
            ("admin.serverPort", cfg.admin.as_ref().map(|admin| admin.port)),
            ("metricsProvider.httpPort", cfg.metrics.as_ref().map(|metrics| metrics.port)),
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
            self.check(stores.trusted.as_ref().map(crate::security::stores::read_authorities).transpose());
            return None;
        };
        let now = Timestamp::now().as_second();
        if let Some(warning) = run::expiry_warning(pem.validity, now) {
            let text = format!("the certificate in {} {warning}; renew it", stores.own.file.display());
            if pem.validity.1 < now { self.problem(text) } else { self.note(text) }
        }
        Some(pem)
    }

    fn check_data(&mut self, cfg: &ZooCfg, additions: &Additions) {
        let read = import::read_directory(&cfg.data_dir, cfg.data_log_dir.as_deref(), false, false);
        let Some((imported, findings)) = self.check(read) else { return };
        self.note(format!(
            "ZooKeeper's data has {} nodes and {} sessions, and can be imported",
            imported.nodes, imported.sessions
        ));
        import::advice(&findings, cfg, additions).iter().for_each(|text| self.note(text));
    }
}

//! Reports certificates that expire. Open connections hide an expiry until the network fails, and then none of them comes back.

use std::sync::Arc;

use super::Node;
use super::host_state::CertificateDates;
use crate::peer::EnsembleProblem;
use crate::transport::links::validity::{DAY, Validity, date};

/// The warnings, the problem and the metrics for the certificates of one port.
#[derive(Debug)]
pub struct ExpiryAlarm {
    peers: &'static str,
    remedy: String,
    /// The chain that the last warning was about, and the time of that warning.
    last_warning: Option<(Validity, i64)>,
    /// The node reports the problem for as long as it is kept here.
    problem: Option<Arc<EnsembleProblem>>,
}

impl ExpiryAlarm {
    /// Creates the alarm. `peers` names the other side of the connections, such as "clients". Each warning ends with `remedy`.
    #[must_use]
    pub fn new(peers: &'static str, remedy: String) -> Self {
        Self { peers, remedy, last_warning: None, problem: None }
    }

    /// Warns once a day while a renewal is due, and lets `node` report a problem while its own certificate or an intermediate one is
    /// expired. Handshakes still work after the expiry of the trusted CA. `now` is in seconds since 1970.
    pub fn check(&mut self, node: &Node, validity: Validity, now: i64) {
        let peers = self.peers;
        let dates = CertificateDates { expiry: validity.until, renewal_due: validity.renewal_due };
        node.host_state().set_certificate_dates(peers, dates);
        let has_warned = self.last_warning.is_some_and(|(about, at)| about == validity && now < at + DAY);
        if !has_warned && let Some(warning) = validity.expiry_warning(now) {
            self.last_warning = Some((validity, now));
            tracing::warn!("a certificate in the chain for {peers} {warning}; {}", self.remedy);
        }
        let problem = (validity.usable_until < now)
            .then(|| EnsembleProblem::CertificateExpired { peers, date: date(validity.usable_until) });
        if self.problem.as_deref() != problem.as_ref() {
            self.problem = problem.map(|problem| node.host_state().add_problem(problem));
        }
    }
}

//! When certificates are valid, and when their renewal is due.

use std::time::Duration;

use der::DateTime;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::certificate::Certificate;

/// A day, in seconds.
pub(crate) const DAY: i64 = 24 * 60 * 60;

/// How long before an expiry the renewal is due, unless that is more than a fifth of the certificate's lifetime.
const RENEWAL_NOTICE: i64 = 14 * DAY;

/// The period in which a certificate is valid. All times are in seconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Validity {
    /// The first second.
    pub from: i64,
    /// The last second.
    pub until: i64,
    /// In a chain, the last second in which handshakes succeed. They do not check the dates of the trusted CA.
    pub(crate) usable_until: i64,
    /// When the renewal is due. In a chain, that is the earliest such time, which need not be that of the first expiry.
    pub(crate) renewal_due: i64,
}

impl Validity {
    /// Creates a period that includes both ends.
    #[must_use]
    pub const fn new(from: i64, until: i64) -> Self {
        let fifth = until.saturating_sub(from) / 5;
        let notice = if fifth < RENEWAL_NOTICE { fifth } else { RENEWAL_NOTICE };
        Self { from, until, usable_until: until, renewal_due: until.saturating_sub(notice) }
    }

    /// Returns the validity of the certificate that expires first, on the way from the first of `chain` to its authority. Of several
    /// certificates for one issuer, the one that lasts longest counts.
    ///
    /// Both arguments are in PEM. Returns `None` if the first certificate cannot be read.
    #[must_use]
    pub fn of_chain(chain: &[u8], authorities: &[u8]) -> Option<Self> {
        let mut chain = parse_each(chain);
        let own = chain.next()??;
        let intermediates: Vec<_> = chain.flatten().collect();
        let authorities: Vec<_> = parse_each(authorities).flatten().collect();
        let mut others: Vec<_> = intermediates.iter().chain(&authorities).collect();
        let mut current = &own;
        let mut shortest = Self::of(current);
        let mut renewal_due = shortest.renewal_due;
        while !current.names_as_issuer(current) {
            let issuers = others.extract_if(.., |other| current.names_as_issuer(other));
            let Some(issuer) = issuers.max_by_key(|issuer| Self::of(issuer).until) else { break };
            shortest = std::cmp::min_by_key(shortest, Self::of(issuer), |validity| validity.until);
            renewal_due = renewal_due.min(Self::of(issuer).renewal_due);
            current = issuer;
        }
        let usable_until = end_of_best_path(&own, &intermediates, &authorities)
            .unwrap_or_else(|| end_with_direct_issuer(&own, &intermediates));
        Some(Self { usable_until, renewal_due, ..shortest })
    }

    fn of(certificate: &Certificate) -> Self {
        let (from, until) = certificate.validity();
        Self::new(from.cast_signed(), until.cast_signed())
    }

    /// Returns whether the certificate is valid at `now`.
    #[must_use]
    pub fn contains(self, now: i64) -> bool {
        (self.from..=self.until).contains(&now)
    }

    /// Returns a warning if the certificate is in the last fifth of its life, and has less than 30 days left.
    #[must_use]
    pub fn expiry_warning(self, now: i64) -> Option<String> {
        let notice = (30 * DAY).min((self.until - self.from) / 5);
        let verb = if self.until < now { "has expired" } else { "expires" };
        (self.until - now < notice).then(|| format!("{verb} at {}", date(self.until)))
    }
}

/// Returns the last second in which a path of unexpired certificates leads from `own` to one of the `authorities`. Returns `None` if
/// there is no path at all. Cross-signed certificates allow several paths, and a handshake needs only one.
fn end_of_best_path(
    own: &Certificate,
    intermediates: &[Certificate],
    authorities: &[Certificate],
) -> Option<i64> {
    let mut unused: Vec<_> = intermediates.iter().collect();
    // The last certificate of each path, and the path's earliest expiry. The path that lasts longest is extended first.
    let mut paths = vec![(own, Validity::of(own).until)];
    while let Some((last, until)) = paths.pop() {
        let trusts_last = |authority: &Certificate| {
            last.names_as_issuer(authority) || last.key_info() == authority.key_info()
        };
        if authorities.iter().any(trusts_last) {
            return Some(until);
        }
        let issuers = unused.extract_if(.., |issuer| last.names_as_issuer(issuer));
        paths.extend(issuers.map(|issuer| (issuer, until.min(Validity::of(issuer).until))));
        paths.sort_by_key(|(_, until)| *until);
    }
    None
}

/// Returns when `own` or its issuer expires, unless that issuer is a root. This is for a chain whose CA only the clients know: any
/// certificate further up may be a cross-signed root that they do not need.
fn end_with_direct_issuer(own: &Certificate, intermediates: &[Certificate]) -> i64 {
    let end = |issuer: &Certificate| {
        if issuer.names_as_issuer(issuer) { i64::MAX } else { Validity::of(issuer).until }
    };
    let issuers = intermediates.iter().filter(|issuer| own.names_as_issuer(issuer));
    Validity::of(own).until.min(issuers.map(end).max().unwrap_or(i64::MAX))
}

/// Checks that the first certificate of `chain`, which is in PEM, is valid at `now`.
pub(crate) fn check_dates(chain: &[u8], now: i64) -> Result<(), String> {
    let own = parse_each(chain).next().flatten().ok_or("it is not a certificate in PEM")?;
    let validity = Validity::of(&own);
    if validity.contains(now) {
        return Ok(());
    }
    let from = date(validity.from);
    let until = date(validity.until);
    Err(format!("it is valid only from {from} to {until}; check the file and the clocks"))
}

/// Returns the time by which handshakes judge certificates. That is the real date, even if the server's clock is virtual.
pub(crate) fn handshake_time() -> i64 {
    UnixTime::now().as_secs().cast_signed()
}

/// Formats a time as in RFC 3339.
pub(crate) fn date(time: i64) -> String {
    let since_1970 = Duration::from_secs(time.try_into().unwrap_or(0));
    DateTime::from_unix_duration(since_1970).unwrap_or(DateTime::INFINITY).to_string()
}

fn parse_each(pem: &[u8]) -> impl Iterator<Item = Option<Certificate>> {
    CertificateDer::pem_slice_iter(pem).map_while(Result::ok).map(|der| Certificate::parse(&der))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, CertifiedIssuer, DnType, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn warning_begins_late_enough_for_short_certificates_and_early_enough_for_long_ones() {
        for (days, age, warns) in
            [(365, 334, false), (365, 336, true), (10, 7, false), (10, 9, true), (10, 11, true)]
        {
            let warning = Validity::new(0, days * DAY).expiry_warning(age * DAY);
            assert_eq!(warning.is_some(), warns, "{age} of {days} days");
        }
    }

    #[test]
    fn renewal_is_due_two_weeks_before_the_expiry_unless_the_certificate_is_short_lived() {
        for (days, due_after) in [(5, 4), (70, 56), (365, 351)] {
            assert_eq!(Validity::new(0, days * DAY).renewal_due, due_after * DAY, "{days} days");
        }
    }

    #[test]
    fn short_lived_certificate_does_not_hide_that_its_authority_is_due() {
        let key = KeyPair::generate().unwrap();
        let mut root = CertificateParams::default();
        let mut own = root.clone();
        root.distinguished_name.push(DnType::CommonName, "root");
        root.not_after = date_time_ymd(2030, 1, 20);
        own.not_before = date_time_ymd(2030, 1, 10);
        own.not_after = date_time_ymd(2030, 1, 11);
        let root = CertifiedIssuer::self_signed(root, &key).unwrap();
        let chain = own.signed_by(&key, &root).unwrap().pem();
        let validity = Validity::of_chain(chain.as_bytes(), root.pem().as_bytes()).unwrap();
        assert_eq!(
            [validity.until, validity.renewal_due].map(date),
            ["2030-01-11T00:00:00Z", "2030-01-06T00:00:00Z"]
        );
    }

    #[test]
    fn chain_ends_with_its_own_authority_unless_that_was_renewed() {
        let key = KeyPair::generate().unwrap();
        let params = |name: &str, year| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params.not_after = date_time_ymd(year, 1, 1);
            params
        };
        let [other, old, renewed] = [("other", 2010), ("own", 2020), ("own", 2040)]
            .map(|(name, year)| CertifiedIssuer::self_signed(params(name, year), &key).unwrap());
        let chain = params("server", 2030).signed_by(&key, &old).unwrap().pem();
        let end = |authorities: String| {
            date(Validity::of_chain(chain.as_bytes(), authorities.as_bytes()).unwrap().until)
        };
        assert_eq!(end(other.pem() + &old.pem()), "2020-01-01T00:00:00Z");
        assert_eq!(end(old.pem() + &renewed.pem()), "2030-01-01T00:00:00Z");
        let validity = Validity::of_chain(chain.as_bytes(), old.pem().as_bytes()).unwrap();
        assert_eq!(date(validity.usable_until), "2030-01-01T00:00:00Z");
    }

    /// Returns a certificate in PEM that expires at the start of `year`. Only its names and dates matter.
    fn issued(name: &str, issuer: &str, year: i32) -> String {
        let params = |name: &str| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params.not_after = date_time_ymd(year, 1, 1);
            params
        };
        let issuer = CertifiedIssuer::self_signed(params(issuer), KeyPair::generate().unwrap()).unwrap();
        params(name).signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap().pem()
    }

    #[test]
    fn chain_is_usable_until_a_certificate_that_handshakes_need_expires() {
        let own: &str = &issued("own", "middle", 2030);
        let middle: &str = &issued("middle", "root", 2025);
        let renewed: &str = &issued("middle", "root", 2028);
        let foreign: &str = &issued("middle", "other root", 2040);
        let root: &str = &issued("root", "root", 2020);
        let cross_signed: &str = &issued("root", "old root", 2015);
        let old_root: &str = &issued("old root", "old root", 2010);
        for (case, chain, authorities, year) in [
            ("an intermediate", &[own, middle][..], &[root][..], "2025"),
            ("the root in the chain", &[own, middle, root], &[root], "2025"),
            ("a trusted intermediate", &[own, middle], &[middle], "2030"),
            ("a trusted leaf", &[own, middle], &[own], "2030"),
            ("a renewed intermediate", &[own, renewed, middle], &[root], "2028"),
            ("an intermediate of an untrusted root", &[own, foreign, middle], &[root], "2025"),
            ("an unused cross-signature", &[own, middle, cross_signed], &[root, old_root], "2025"),
            ("a needed cross-signature", &[own, middle, cross_signed], &[old_root], "2015"),
            ("an unknown CA", &[own, middle, cross_signed], &[], "2025"),
            ("an unknown CA in the chain", &[middle, root], &[], "2025"),
        ] {
            let validity =
                Validity::of_chain(chain.concat().as_bytes(), authorities.concat().as_bytes()).unwrap();
            assert_eq!(&date(validity.usable_until)[..4], year, "{case}");
        }
    }
}

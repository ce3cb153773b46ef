//! Certificates that expire, and their renewal.

use std::ops::Range;

use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use super::*;
use crate::node::expiry::ExpiryAlarm;
use crate::peer::EnsembleProblem;
use crate::service::ServiceHandle;
use crate::transport::links::validity::{DAY, Validity};

const PAST: Range<i32> = 2000..2001;
const PRESENT: Range<i32> = 2000..3000;
const FUTURE: Range<i32> = 2999..3000;

/// Returns a certificate that is its own authority.
fn for_servers(years: Range<i32>) -> TlsConfig {
    let mut params = CertificateParams::new(["server-1.0000000000000001.quorate".to_owned()]).unwrap();
    params.not_before = date_time_ymd(years.start, 1, 1);
    params.not_after = date_time_ymd(years.end, 1, 1);
    let key = KeyPair::generate().unwrap();
    let chain = bytes::Bytes::from(params.self_signed(&key).unwrap().pem());
    TlsConfig { authorities: chain.clone(), chain, key: key.serialize_pem().into() }
}

fn for_clients(years: Range<i32>) -> ClientTlsConfig {
    let TlsConfig { chain, key, .. } = for_servers(years);
    ClientTlsConfig { chain, key, client_authorities: None, require_client_certificate: false }
}

fn with_expired_certificates(dir: &Dir) -> ServerBuilder {
    Server::builder(&dir.0)
        .members(1, [(1, free_address())])
        .security(Security::MutualTls(for_servers(PAST)))
        .clients("127.0.0.1:0")
        .client_tls(for_clients(PAST))
}

/// Returns for whom the server reports expired certificates.
async fn expired(node: &Node) -> Vec<&'static str> {
    let peers = |problem| match problem {
        EnsembleProblem::CertificateExpired { peers, .. } => Some(peers),
        _ => None,
    };
    node.problems().await.unwrap().into_iter().filter_map(peers).collect()
}

async fn until(condition: impl AsyncFn() -> bool) {
    let polls = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), polls).await.unwrap();
}

#[tokio::test]
async fn warning_repeats_daily_and_the_problem_lasts_from_the_expiry_to_the_renewal() {
    let dir = Dir::new("expiry-alarm");
    let log = CapturedLog::start();
    let server = alone(&dir.0, &free_address()).start().await.unwrap();
    let mut alarm = ExpiryAlarm::new("clients", "renew it".to_owned());
    let old = Validity::new(0, 10 * DAY);
    let new = Validity::new(0, 11 * DAY);
    for (validity, now, warnings, problems) in [
        (old, 7 * DAY, 0, 0),
        (old, 9 * DAY, 1, 0),
        (old, 10 * DAY - 1, 1, 0),
        (old, 10 * DAY, 2, 0),
        (old, 10 * DAY + 1, 2, 1),
        (new, 10 * DAY + 2, 3, 0),
    ] {
        alarm.check(server.node(), validity, now);
        assert_eq!(log.warnings("renew it"), warnings, "at {now}");
        assert_eq!(expired(server.node()).await.len(), problems, "at {now}");
    }
}

#[tokio::test]
async fn server_with_expired_certificates_gets_ready_and_reports_each_until_it_is_replaced() {
    let dir = Dir::new("expired");
    let server = with_expired_certificates(&dir).start().await.unwrap();
    let node = server.node();
    until(async || expired(node).await == ["other servers", "clients"]).await;
    until(async || node.is_ready().await.unwrap()).await;
    server.replace_certificates(&for_servers(PRESENT)).unwrap();
    until(async || expired(node).await == ["clients"]).await;
    server.replace_client_certificates(&for_clients(PRESENT)).unwrap();
    until(async || expired(node).await.is_empty()).await;
}

/// Runs `test` beside a service whose certificates have expired.
async fn with_service(dir: &Dir, test: impl AsyncFnOnce(&ServiceHandle<()>)) -> ServiceHandle<()> {
    let service = ServiceHandle::new();
    let testing = async {
        until(async || service.current().is_ok()).await;
        test(&service).await;
    };
    service.run(with_expired_certificates(dir), testing, |_| ready(Ok(()))).await.unwrap();
    service
}

#[tokio::test]
async fn service_replaces_its_certificates_only_while_it_runs() {
    let stopped = with_service(&Dir::new("renewal"), async |service| {
        let node = service.node().unwrap();
        until(async || expired(&node).await.len() == 2).await;
        service.replace_certificates(&for_servers(PRESENT)).unwrap();
        service.replace_client_certificates(&for_clients(PRESENT)).unwrap();
        until(async || expired(&node).await.is_empty()).await;
    })
    .await;
    for service in [ServiceHandle::new(), stopped] {
        service.replace_certificates(&for_servers(PRESENT)).unwrap_err();
        service.replace_client_certificates(&for_clients(PRESENT)).unwrap_err();
    }
}

#[tokio::test]
async fn service_refuses_invalid_certificates_and_keeps_the_old_ones() {
    with_service(&Dir::new("bad-renewal"), async |service| {
        let other = for_servers(PRESENT);
        for (invalid, reason) in [
            (for_servers(PAST), "to 2001-01-01"),
            (for_servers(FUTURE), "from 2999-01-01"),
            (TlsConfig { chain: "text".into(), ..for_servers(PRESENT) }, "not a certificate"),
            (TlsConfig { key: other.key, ..for_servers(PRESENT) }, "key"),
        ] {
            let error = service.replace_certificates(&invalid).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
            let invalid = ClientTlsConfig { chain: invalid.chain, key: invalid.key, ..for_clients(PRESENT) };
            let error = service.replace_client_certificates(&invalid).unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
        let foreign = TlsConfig { authorities: other.authorities, ..for_servers(PRESENT) };
        service.replace_certificates(&foreign).unwrap_err();
        // The check that notices this renewal still finds the old certificate for servers.
        service.replace_client_certificates(&for_clients(PRESENT)).unwrap();
        until(async || expired(&service.node().unwrap()).await == ["other servers"]).await;
    })
    .await;
}

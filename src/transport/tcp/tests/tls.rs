//! Which certificates are accepted, and for which server.

use std::assert_matches;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::*;
use crate::transport::captured_log::CapturedLog;
use crate::transport::links::frames::FrameReader;
use crate::transport::links::hello::Hello;

struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn config(&self, names: &[String]) -> TlsConfig {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::new(names).unwrap().signed_by(&key, &self.0).unwrap();
        TlsConfig {
            authorities: self.0.pem().into(),
            chain: certificate.pem().into(),
            key: key.serialize_pem().into(),
        }
    }

    fn server(&self, server: ServerId) -> TlsConfig {
        self.config(&[TlsConfig::server_name(CLUSTER, server)])
    }
}

fn start(ports: &Ports, server: ServerId, tls: TlsConfig) -> TcpTransport {
    ports.start_with(ports.config(server, Security::MutualTls(tls)))
}

#[tokio::test]
async fn servers_with_certificates_of_one_authority_connect() {
    let authority = Authority::new();
    let ports = Ports::of([ONE, TWO]);
    let one = start(&ports, ONE, authority.server(ONE));
    let two = start(&ports, TWO, authority.server(TWO));
    let large = large_frame(3 << 20);
    for lane in [Lane::Urgent, Lane::Bulk] {
        one.send(TWO, lane, large.clone());
        let (from, arrived) = two.recv().await.unwrap();
        assert!(from == ONE && arrived == large);
        two.send(ONE, lane, frame(2));
        assert_eq!(next(&one).await, (TWO, 2));
    }
}

#[tokio::test]
async fn end_of_a_peer_is_reported_as_without_tls() {
    let authority = Authority::new();
    let [one, two] = [ONE, TWO].map(|server| Tls::unchecked(&authority.server(server), CLUSTER));
    let (near, far) = tokio::io::duplex(1 << 16);
    let (opened, accepted) = tokio::join!(one.connect(Box::new(near), TWO), two.accept(Box::new(far)));
    drop(accepted.unwrap());
    let error = FrameReader::new(opened.unwrap(), Duration::from_secs(600)).next().await.unwrap_err();
    assert_eq!(error.to_string(), "the connection ended: the peer closed it");
}

#[tokio::test]
async fn certificate_of_another_authority_is_refused() {
    let ports = Ports::of([ONE, TWO]);
    let one = start(&ports, ONE, Authority::new().server(ONE));
    let two = start(&ports, TWO, Authority::new().server(TWO));
    let refused = |link: &LinkStatus| matches!(link.error, Some(LinkError::Tls(_)));
    wait_for_links(&one, TWO, refused).await;
    wait_for_links(&two, ONE, refused).await;
    one.send(TWO, Lane::Urgent, frame(1));
    assert!(one.links().iter().all(|link| !link.connected));
}

#[tokio::test]
async fn each_reason_for_failed_handshakes_is_logged_once() {
    let authority = Authority::new();
    let log = CapturedLog::start();
    let one = start(&Ports::of([ONE]), ONE, authority.server(ONE));
    let distrusting = Authority::new().server(TWO);
    let untrusted = TlsConfig { authorities: authority.0.pem().into(), ..distrusting.clone() };
    for tls in [&distrusting, &untrusted].repeat(3) {
        let refused = one.refused();
        let stream = TcpStream::connect(one.local_addr()).await.unwrap();
        let _open = Tls::unchecked(tls, CLUSTER).connect(Box::new(stream), ONE).await;
        wait_until(|| one.refused() > refused).await;
    }
    assert_eq!(log.warnings("refused a connection"), 2);
}

/// Connects with the given certificate and returns the status byte of the server's handshake answer. Uses a raw TLS connection,
/// because a transport refuses to start with the certificate of another server.
async fn answer_to(one: &TcpTransport, tls: &TlsConfig, hello: Hello) -> u8 {
    let impostor = Tls::unchecked(tls, CLUSTER);
    let stream = TcpStream::connect(one.local_addr()).await.unwrap();
    let mut stream = impostor.connect(Box::new(stream), ONE).await.unwrap();
    stream.write_all(&hello.encode()).await.unwrap();
    stream.flush().await.unwrap();
    let mut answer = [0; 11];
    stream.read_exact(&mut answer).await.unwrap();
    answer[10]
}

#[tokio::test]
async fn a_server_cannot_claim_to_be_another() {
    let authority = Authority::new();
    let ports = Ports::of([ONE, TWO, THREE]);
    let one = start(&ports, ONE, authority.server(ONE));
    let hello = Hello { cluster: CLUSTER, from: TWO, to: ONE, lane: Lane::Bulk };
    let wrong_certificate = 6;
    let elsewhere = authority.config(&[TlsConfig::server_name(ClusterId::new(1), TWO)]);
    let wildcard = authority.config(&["*.00000000000000ab.quorate".to_owned()]);
    assert_eq!(answer_to(&one, &authority.server(THREE), hello).await, wrong_certificate);
    assert_eq!(answer_to(&one, &elsewhere, hello).await, wrong_certificate);
    assert_eq!(answer_to(&one, &wildcard, hello).await, wrong_certificate);
    assert_eq!(answer_to(&one, &authority.server(TWO), hello).await, 0);
}

#[tokio::test]
async fn server_at_the_address_of_another_is_not_mistaken_for_it() {
    let authority = Authority::new();
    let ports = Ports::of([ONE, TWO, THREE]);
    let one = start(&ports, ONE, authority.server(ONE));
    let mut config = ports.config(THREE, Security::MutualTls(authority.server(THREE)));
    config.peers.insert(TWO, ports.address(ONE).to_string());
    let three = ports.start_with(config);
    wait_for_links(&three, TWO, |link| matches!(link.error, Some(LinkError::Tls(_)))).await;
    wait_for_links(&three, ONE, |link| link.connected).await;
    three.send(TWO, Lane::Bulk, frame(1));
    three.send(ONE, Lane::Bulk, frame(2));
    assert_eq!(next(&one).await, (THREE, 2));
}

#[tokio::test]
async fn server_with_a_wildcard_certificate_is_refused() {
    let authority = Authority::new();
    let wildcard = authority.config(&["*.00000000000000ab.quorate".to_owned()]);
    let impostor = Tls::unchecked(&wildcard, CLUSTER);
    let honest =
        Tls::with_certificates(&authority.server(ONE), Names::PerServer(CLUSTER, ONE), [].into()).unwrap();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    let (_, connected) =
        async { tokio::join!(impostor.accept(Box::new(accepted)), honest.connect(Box::new(stream), TWO)) }
            .await;
    let error = connected.err().unwrap().to_string();
    assert!(error.contains("does not belong to server 2: it is for [\"*."), "{error}");
}

#[tokio::test]
async fn plaintext_on_a_port_with_tls_is_closed() {
    let authority = Authority::new();
    let ports = Ports::of([ONE, TWO]);
    let one = start(&ports, ONE, authority.server(ONE));
    let two = ports.start(TWO);
    wait_for_links(&two, ONE, |link| matches!(link.error, Some(LinkError::Handshake(_)))).await;
    wait_for_links(&one, TWO, |link| matches!(link.error, Some(LinkError::Tls(_)))).await;
    wait_until(|| one.refused() > 0).await;
}

#[tokio::test]
async fn invalid_certificates_and_keys_are_refused_at_the_start() {
    let authority = Authority::new();
    let good = authority.server(ONE);
    let ports = Ports::of([ONE]);
    let try_with = |tls: TlsConfig| {
        let config = ports.config(ONE, Security::MutualTls(tls));
        TcpTransport::from_listener(ports.listener(ONE), config).map(drop)
    };
    try_with(good.clone()).unwrap();
    let invalid = || Bytes::from_static(b"invalid");
    for bad in [
        TlsConfig { authorities: invalid(), ..good.clone() },
        TlsConfig { chain: invalid(), ..good.clone() },
        TlsConfig { key: invalid(), ..good.clone() },
        TlsConfig { key: authority.server(ONE).key, ..good.clone() },
    ] {
        assert_matches!(try_with(bad), Err(TransportError::Tls { .. }));
    }
    let wildcard = authority.config(&["*.00000000000000ab.quorate".to_owned()]);
    for bad in [authority.server(TWO), wildcard] {
        assert_matches!(try_with(bad), Err(TransportError::OwnCertificate { .. }));
    }
    assert!(!format!("{good:?}").contains("PRIVATE"));
}

#[tokio::test]
async fn certificates_are_replaced_one_server_after_the_other() {
    let old = Authority::new();
    let new = Authority::new();
    let ports = Ports::of([ONE, TWO, THREE]);
    let one = start(&ports, ONE, old.server(ONE));
    let two = start(&ports, TWO, old.server(TWO));
    let exchange = async |number| {
        one.send(TWO, Lane::Bulk, frame(number));
        assert_eq!(next(&two).await, (ONE, number));
        two.send(ONE, Lane::Bulk, frame(number));
        assert_eq!(next(&one).await, (TWO, number));
    };
    exchange(1).await;

    // Server 2 does not accept the new certificate yet, so the old connections are needed.
    let authorities = Bytes::from(old.0.pem() + &new.0.pem());
    one.replace_certificates(&TlsConfig { authorities: authorities.clone(), ..new.server(ONE) }).unwrap();
    wait_for_links(&one, TWO, |link| link.connected && link.error.is_some()).await;
    exchange(2).await;
    two.replace_certificates(&TlsConfig { authorities, ..new.server(TWO) }).unwrap();
    let three = start(&ports, THREE, new.server(THREE));
    for server in [&one, &two] {
        wait_for_links(server, THREE, |link| link.connected).await;
    }
    wait_for_links(&three, ONE, |link| link.connected).await;
}

#[tokio::test]
async fn unusable_new_certificates_are_refused_and_change_nothing() {
    let authority = Authority::new();
    let ports = Ports::of([ONE, TWO]);
    let one = start(&ports, ONE, authority.server(ONE));
    let wrong_server = one.replace_certificates(&authority.server(TWO));
    assert_matches!(wrong_server, Err(TransportError::OwnCertificate { .. }));
    let wrong_key = TlsConfig { key: authority.server(ONE).key, ..authority.server(ONE) };
    assert_matches!(one.replace_certificates(&wrong_key), Err(TransportError::Tls { .. }));
    let two = start(&ports, TWO, authority.server(TWO));
    wait_for_links(&one, TWO, |link| link.connected).await;

    drop(two);
    let two = ports.start(TWO);
    assert_matches!(two.replace_certificates(&authority.server(TWO)), Err(TransportError::NoTls));
}

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate::transport::tcp::TlsConfig;
use quorate::{ClusterId, ServerId};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, GeneralSubtree, IsCa, KeyPair,
    NameConstraints,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::check::verdict;
use super::client::Client;
use super::harness::{TempDir, TestServer, free_ports, wait_until};

pub(crate) struct Authority(pub(crate) CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Returns an intermediate authority that may issue only names below `domain`.
    fn limited_to(&self, domain: &str) -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.distinguished_name.push(DnType::CommonName, domain);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let permitted_subtrees = vec![GeneralSubtree::DnsName(domain.to_owned())];
        params.name_constraints = Some(NameConstraints { permitted_subtrees, excluded_subtrees: Vec::new() });
        Self(CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &self.0).unwrap())
    }

    fn write(&self, dir: &Path) -> PathBuf {
        let file = dir.join("ca.pem");
        fs::write(&file, self.0.pem()).unwrap();
        file
    }

    /// Writes a key and its certificate to one file, like ZooKeeper's PEM stores. Returns the certificate.
    pub(crate) fn issue(&self, name: &str, file: &Path) -> Vec<u8> {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        let certificate = params.signed_by(&key, &self.0).unwrap();
        fs::write(file, format!("{}{}", key.serialize_pem(), certificate.pem())).unwrap();
        certificate.der().to_vec()
    }
}

#[tokio::test]
async fn servers_authenticate_each_other_by_certificates() {
    let dir = TempDir::new();
    let authority = Authority::new();
    let ca = authority.write(&dir.0);
    let mut servers = TestServer::three(&dir, "sslQuorum=true\nclusterId=7\n");
    for (server, number) in servers.iter().zip(1..) {
        let file = server.data.join("peer.pem");
        authority.issue(&TlsConfig::server_name(ClusterId::new(7), ServerId::new(number)), &file);
        server.add(&format!(
            "ssl.quorum.keyStore.location={}\nssl.quorum.trustStore.location={}\n",
            file.display(),
            ca.display()
        ));
    }
    for server in servers.iter_mut() {
        server.run();
    }
    for server in &servers {
        server.mode().await;
    }
    let mut client = Client::connect(servers[0].client).await;
    assert_eq!(client.create("/x", b"1").await, Some(0));

    // Each server in turn gets a certificate from a new authority. Then a restarted server can join with its new
    // certificate.
    let old = authority;
    let authority = Authority::new();
    fs::write(&ca, old.0.pem() + &authority.0.pem()).unwrap();
    for (server, number) in servers.iter().zip(1..) {
        let name = TlsConfig::server_name(ClusterId::new(7), ServerId::new(number));
        authority.issue(&name, &server.data.join("peer.pem"));
        server.signal(rustix::process::Signal::HUP);
        wait_until("the certificates are read again", || async {
            server.log().contains("the certificates for the other servers were read again").then_some(())
        })
        .await;
        assert_eq!(client.create(&format!("/{number}"), b"1").await, Some(0));
    }
    servers[1].kill().await;
    servers[1].run();
    servers[1].mode().await;

    assert_eq!(servers[2].command("check").await.0, Some(0));
    servers[2].kill().await;
    Authority::new().issue("127.0.0.1", &servers[2].data.join("peer.pem"));
    assert!(servers[2].command("check").await.1.contains("problem: no authority in"));

    // A server does not start with the certificate of another server.
    let other = TlsConfig::server_name(ClusterId::new(7), ServerId::new(1));
    authority.issue(&other, &servers[2].data.join("peer.pem"));
    servers[2].run();
    assert_eq!(servers[2].exit().await, Some(1));
    assert!(servers[2].log().contains("or for `server-3.0000000000000007.quorate`"), "{}", servers[2].log());
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn server_with_a_certificate_for_its_own_host_is_admitted_by_join() {
    let dir = TempDir::new();
    let authority = Authority::new();
    let ca = authority.write(&dir.0);
    let mut servers = TestServer::ensemble(&dir, &["", ""], "sslQuorum=true\nstandaloneEnabled=false\n");
    let text = fs::read_to_string(&servers[0].file).unwrap();
    let old = text.lines().find(|line| line.starts_with("server.2=")).unwrap();
    let line = old.replace("127.0.0.1", "127.0.0.2");
    for (server, host, line) in [(&servers[0], "127.0.0.1", ""), (&servers[1], "127.0.0.2", &*line)] {
        fs::write(&server.file, fs::read_to_string(&server.file).unwrap().replace(old, line)).unwrap();
        let file = server.data.join("peer.pem");
        authority.issue(host, &file);
        server.add(&format!(
            "ssl.quorum.keyStore.location={}\nssl.quorum.trustStore.location={}\n",
            file.display(),
            ca.display()
        ));
    }
    servers[1].add("db.autocreate=false\n");
    for server in servers.iter_mut() {
        server.run();
    }
    servers[0].mode().await;
    wait_until("the guest is refused", || async {
        servers[0].log().contains("only after `join`").then_some(())
    })
    .await;
    servers[0].join(&line).await;
    assert_eq!(servers[1].mode().await, "follower");
}

#[tokio::test]
async fn clients_use_tls_and_renewed_certificates_are_read_again() {
    let dir = TempDir::new();
    let [secure_port] = free_ports();
    let authority = Authority::new();
    let ca = authority.write(&dir.0);
    let server_pem = dir.0.join("server.pem");
    let client_pem = dir.0.join("own.pem");
    let first_certificate = authority.issue("localhost", &server_pem);
    authority.issue("ann", &client_pem);
    let extra_config = format!(
        "secureClientPort={secure_port}\nsecureClientPortAddress=127.0.0.1\nssl.keyStore.location={}\nssl.trustStore.location={}\n",
        server_pem.display(),
        ca.display()
    );
    let mut server = TestServer::standalone(&dir, &extra_config);
    server.run();
    server.mode().await;

    let (certificate, text) = request_srvr(secure_port, &ca, Some(&client_pem))
        .await
        .expect("a client with a certificate must get an answer");
    assert!(text.contains("Mode: standalone"), "{text}");
    assert_eq!(certificate, first_certificate);
    assert!(
        request_srvr(secure_port, &ca, None).await.is_none(),
        "a client without a certificate must not get an answer"
    );

    let second_certificate = authority.issue("localhost", &server_pem);
    assert_ne!(first_certificate, second_certificate);
    wait_until("the server uses the new certificate", || async {
        let (certificate, _) = request_srvr(secure_port, &ca, Some(&client_pem)).await?;
        (certificate == second_certificate).then_some(())
    })
    .await;
    fs::write(&server_pem, "no certificate").unwrap();
    server.signal(rustix::process::Signal::HUP);
    wait_until("the log says that the old certificates are kept", || async {
        server
            .log()
            .contains("cannot reload the certificates for clients, keeping the old ones")
            .then_some(())
    })
    .await;
    assert!(request_srvr(secure_port, &ca, Some(&client_pem)).await.is_some());
    assert_eq!(server.terminate().await, Some(0));
}

/// Gives a server its own key store `peer.pem` and trust store `ca.pem`.
pub(crate) fn add_stores(server: &TestServer) {
    let data = server.data.display();
    server.add(&format!(
        "ssl.quorum.keyStore.location={data}/peer.pem\nssl.quorum.trustStore.location={data}/ca.pem\n"
    ));
}

#[tokio::test]
async fn server_of_a_removed_authority_is_cut_off() {
    let dir = TempDir::new();
    let old = Authority::new();
    let new = Authority::new();
    let mut servers =
        TestServer::ensemble(&dir, &["", ":observer"], "sslQuorum=true\nstandaloneEnabled=false\n");
    for (server, authority) in servers.iter_mut().zip([&new, &old]) {
        authority.issue("127.0.0.1", &server.data.join("peer.pem"));
        fs::write(server.data.join("ca.pem"), old.0.pem() + &new.0.pem()).unwrap();
        add_stores(server);
        server.run();
    }
    assert_eq!(servers[1].mode().await, "observer");
    new.write(&servers[0].data);
    wait_until("both ends have lost their links", || async {
        let has_lost = |server: &TestServer, reason| server.log().contains(reason);
        (has_lost(&servers[0], "is no longer trusted") && has_lost(&servers[1], "the connection ended"))
            .then_some(())
    })
    .await;
}

#[tokio::test]
async fn common_name_counts_only_below_authorities_without_name_constraints() {
    let dir = TempDir::new();
    let root = Authority::new();
    let limited = root.limited_to("team.test");
    let server = TestServer::ensemble(&dir, &[""], "sslQuorum=true\nstandaloneEnabled=false\n").remove(0);
    add_stores(&server);
    let none = String::new();
    let link = limited.0.pem();
    for (issuer, chain, trusted, is_valid) in
        [(&root, &none, &root, true), (&limited, &link, &root, false), (&limited, &none, &limited, false)]
    {
        let mut params = CertificateParams::default();
        let key = KeyPair::generate().unwrap();
        params.distinguished_name.push(DnType::CommonName, "127.0.0.1");
        let own = params.signed_by(&key, &issuer.0).unwrap().pem();
        fs::write(server.data.join("peer.pem"), key.serialize_pem() + &own + chain).unwrap();
        trusted.write(&server.data);
        let (code, text) = server.command("check").await;
        assert_eq!((code == Some(0), text.contains("has name constraints")), (is_valid, !is_valid), "{text}");
    }
}

#[tokio::test]
async fn metric_shows_the_expiry_of_an_intermediate_authority() {
    let dir = TempDir::new();
    let root = Authority::new();
    let [port] = free_ports();
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, "middle");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(2100, 1, 1);
    let middle =
        Authority(CertifiedIssuer::signed_by(params, KeyPair::generate().unwrap(), &root.0).unwrap());
    let own = dir.0.join("own.pem");
    middle.issue("localhost", &own);
    fs::write(&own, fs::read_to_string(&own).unwrap() + &middle.0.pem()).unwrap();
    let settings =
        format!("secureClientPort={port}\nssl.clientAuth=none\nssl.keyStore.location={}\n", own.display());
    let mut server = TestServer::standalone(&dir, &format!("secureClientPortAddress=127.0.0.1\n{settings}"));
    server.run();
    server.until_get("/metrics", 200, "\ncertificate_expiry 4102444800\n").await;
}

/// Sends `srvr` over TLS. Returns the server's certificate and the answer.
async fn request_srvr(port: u16, ca: &Path, client_pem: Option<&Path>) -> Option<(Vec<u8>, String)> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(ca).unwrap()).unwrap();
    let builder = ClientConfig::builder_with_provider(quorate::hooks::crypto_provider())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots);
    let config = match client_pem {
        Some(client_pem) => {
            let chain = vec![CertificateDer::from_pem_file(client_pem).unwrap()];
            builder.with_client_auth_cert(chain, PrivateKeyDer::from_pem_file(client_pem).unwrap()).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    let stream = TcpStream::connect(("127.0.0.1", port)).await.ok()?;
    let name = ServerName::try_from("localhost").unwrap();
    let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.ok()?;
    let certificate = stream.get_ref().1.peer_certificates().unwrap()[0].to_vec();
    stream.write_all(b"srvr").await.ok()?;
    let mut text = String::new();
    // The server may close the connection without a TLS close message.
    let _ = stream.read_to_string(&mut text).await;
    text.contains("Mode").then_some((certificate, text))
}

#[tokio::test]
async fn java_security_file_stops_the_start_only_if_it_disables_algorithms() {
    for (text, starts) in [
        (Some("jdk.tls.disabledAlgorithms=SSLv3, \\\r\n  TLSv1.2\r\n"), false),
        (Some("#jdk.tls.disabledAlgorithms=TLSv1.2\nnetworkaddress.cache.ttl=5\n"), true),
        (None, true),
    ] {
        let dir = TempDir::new();
        let authority = Authority::new();
        let ca = authority.write(&dir.0);
        let own = dir.0.join("own.pem");
        authority.issue("localhost", &own);
        let stores =
            format!("ssl.keyStore.location={}\nssl.trustStore.location={}", own.display(), ca.display());
        let mut server = TestServer::standalone(&dir, &format!("client.portUnification=true\n{stores}"));
        for text in text.iter() {
            fs::write(dir.0.join("java.security"), text).unwrap();
        }
        fs::write(dir.0.join("java.env"), "JVMFLAGS=-Djava.security.properties=$ZOOCFGDIR/java.security")
            .unwrap();
        let report = verdict(&mut server).await;
        assert_eq!(report.is_ok(), starts, "{text:?}: {report:?}");
        assert!(
            report
                .err()
                .is_none_or(|report| report.contains("-Djava.security.properties: quorate cannot enforce"))
        );
    }
}

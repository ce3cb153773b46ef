//! Remote clients of servers in this process, over TCP.

use std::assert_matches;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::client::{Client, ClientError, ClientOptions, WatchItem};
use crate::node::SystemClock;
use crate::peer::{EnsembleError, MemberChange};
use crate::remote::{
    ClientCertificates, ClientTls, ClientTlsConfig, ConnectError, ConnectOptions, Refused, RemoteClients,
    ServeError,
};
use crate::transport::captured_log::CapturedLog;
use crate::types::{
    AclEntry, CreateMode, ErrorCode, ExpectedVersion, Identity, Permissions, WatchEventKind, Write,
    digest_identity,
};
use crate::{Acl, LocalEnsemble, Node, ServerId};

pub(super) fn run(test: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap()
        .block_on(test);
}

/// Accepts remote clients for a server. Returns the address, and the task that accepts them.
async fn accept(node: &Node) -> (String, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (address, tokio::spawn(RemoteClients::new(node).accept(listener)))
}

async fn start() -> (LocalEnsemble, String, Vec<JoinHandle<()>>) {
    let ensemble = LocalEnsemble::start(3).unwrap();
    let mut addresses = Vec::new();
    let mut tasks = Vec::new();
    for node in ensemble.nodes() {
        let (address, task) = accept(node).await;
        addresses.push(address);
        tasks.push(task);
    }
    (ensemble, addresses.join(","), tasks)
}

/// Gives the members the addresses of these `server.` lines.
pub(super) async fn set_addresses(ensemble: &LocalEnsemble, lines: &str) {
    for node in ensemble.nodes() {
        node.until(|status| status.serving).await.unwrap();
    }
    let options =
        ClientOptions { identities: vec![Identity::new("super", "")], ..ClientOptions::new([1; 32]) };
    let (superuser, driver) =
        Client::new(ensemble.nodes(), Arc::new(SystemClock::shared().unwrap()), options).unwrap();
    tokio::spawn(driver);
    superuser.change_members(MemberChange::add(lines.parse().unwrap())).await.unwrap();
}

#[test]
fn client_continues_its_session_at_a_server_that_it_has_learned() {
    run(async {
        let (ensemble, servers, _tasks) = start().await;
        let addresses: Vec<_> = servers.split(',').collect();
        let lines = (1..).zip(&addresses).map(|(id, address)| format!("server.{id}=zk{id}:1:2;{address}\n"));
        set_addresses(&ensemble, &lines.collect::<String>()).await;
        ensemble.client().unwrap().create("/app", "").await.unwrap();
        let options = ConnectOptions { learn_servers: true, ..ConnectOptions::new().unwrap() };
        let client = Client::connect_with(&format!("{}/app", addresses[0]), options).await.unwrap();
        client.create("/mine", "kept").ephemeral().await.unwrap();

        ensemble.nodes()[0].stop().await;
        assert_eq!(client.get("/mine").linearizable().await.unwrap().bytes(), "kept");

        client.close().await.unwrap();
        ensemble.nodes()[1].until(|status| status.sessions == 0).await.unwrap();
    });
}

#[test]
fn invalid_change_of_the_members_is_refused_with_the_reason() {
    run(async {
        let (ensemble, servers, _tasks) = start().await;
        set_addresses(&ensemble, "server.1=a:1:2,server.2=b:1:2,server.3=c:1:2").await;
        let client = Client::connect(&servers).await.unwrap();
        let refused = client.change_members(MemberChange::add("server.4=b:1:2".parse().unwrap())).await;
        let reason = EnsembleError::SameAddress(ServerId::new(2), ServerId::new(4));
        assert_eq!(refused, Err(ClientError::InvalidMembers(reason)));
    });
}

#[test]
fn remote_client_reads_writes_and_watches_like_an_embedded_one() {
    run(async {
        let (ensemble, servers, _tasks) = start().await;
        let remote = Client::connect(&servers).await.unwrap();
        let embedded = ensemble.client().unwrap();
        let mut watch = remote.watch("/a").recursive().await.unwrap();
        let data = vec![7; 900_000];
        embedded.create("/a", &data).await.unwrap();
        assert_matches!(watch.next().await, Some(WatchItem::Event(event)) if event.kind == WatchEventKind::Created);
        assert_eq!(remote.get("/a").linearizable().await.unwrap().bytes(), data);
        assert!(remote.create("/a", "").await.unwrap_err().is(ErrorCode::NodeExists));
        let numbers = (0..500).map(|number| remote.create(format!("/a/{number}"), ""));
        futures::future::try_join_all(numbers.map(IntoFuture::into_future)).await.unwrap();
        assert_eq!(embedded.children("/a").linearizable().await.unwrap().names.len(), 500);

        let session = remote.session_id().unwrap();
        let lock = remote.create("/lock", "").ephemeral().await.unwrap();
        assert_eq!(lock.stat.ephemeral_owner, session);
        remote.close().await.unwrap();
        assert_eq!(embedded.exists("/lock").linearizable().await.unwrap(), None);
        assert_eq!(remote.sync().await, Err(ClientError::Closed));
    });
}

#[test]
fn client_keeps_its_session_when_its_servers_stop_one_after_the_other() {
    run(async {
        let (ensemble, servers, tasks) = start().await;
        let remote = Client::connect(&servers).await.unwrap();
        let session = remote.session_id();
        remote.create("/count", "").await.unwrap();
        for (round, task) in tasks.into_iter().enumerate().take(2) {
            task.abort();
            for _ in 0..10 {
                remote.set("/count", round.to_string()).await.unwrap();
            }
        }
        assert_eq!(remote.session_id(), session);
        let count = ensemble.client().unwrap().get("/count").linearizable().await.unwrap();
        assert_eq!(count.stat.version, 20, "every write is executed once");
    });
}

#[test]
fn client_with_a_root_sees_only_what_is_below_it() {
    run(async {
        let (ensemble, servers, _tasks) = start().await;
        let embedded = ensemble.client().unwrap();
        embedded.create("/app", "").await.unwrap();
        let remote = Client::connect(&format!("{servers}/app")).await.unwrap();
        let mut watch = remote.watch("/").recursive().await.unwrap();
        let created = remote.create("/n-", "x").ephemeral().sequential().await.unwrap();
        assert_eq!(created.path.as_str(), "/n-0000000000");
        assert_matches!(watch.next().await, Some(WatchItem::Event(event)) if event.path == created.path);
        assert!(embedded.exists("/app/n-0000000000").linearizable().await.unwrap().is_some());
        assert_eq!(remote.children("/").await.unwrap().names.len(), 1);
        assert!(remote.create("relative", "").await.unwrap_err().is(ErrorCode::BadArguments));
    });
}

#[test]
fn credentials_are_checked_by_the_server() {
    run(async {
        let (ensemble, servers, _tasks) = start().await;
        let entry = AclEntry { permissions: Permissions::ALL, identity: digest_identity("ann:secret") };
        ensemble.client().unwrap().create("/secret", "").acl(Acl::new([entry])).await.unwrap();
        let remote = Client::connect(&servers).await.unwrap();
        remote.sync().await.unwrap();
        assert!(remote.get("/secret").await.unwrap_err().is(ErrorCode::NoAuth));
        remote.add_auth("digest", "ann:secret").await.unwrap();
        remote.get("/secret").await.unwrap();
    });
}

#[test]
fn client_and_server_prove_their_identity_with_certificates() {
    run(async {
        let issue = |name: &str| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let server = issue("localhost");
        let ann = issue("ann");
        let tls = ClientTlsConfig {
            chain: server.cert.pem().into(),
            key: server.signing_key.serialize_pem().into(),
            client_authorities: Some(ann.cert.pem().into()),
            require_client_certificate: true,
        };
        let ensemble = LocalEnsemble::start(1).unwrap();
        let listener = TcpListener::bind("localhost:0").await.unwrap();
        let address = format!("localhost:{}", listener.local_addr().unwrap().port());
        let clients = RemoteClients::new(&ensemble.nodes()[0]).with_tls(ClientTls::new(&tls).unwrap());
        let _service = tokio::spawn(clients.accept(listener));

        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str| dir.path().join(name);
        let authorities = file("authorities");
        let chain = file("chain");
        let key = file("key");
        std::fs::write(&chain, ann.cert.pem()).unwrap();
        std::fs::write(&key, ann.signing_key.serialize_pem()).unwrap();
        let identity = Some((chain.clone(), key.clone()));
        let options = ConnectOptions {
            certificates: Some(ClientCertificates { authorities: authorities.clone(), identity }),
            ..ConnectOptions::new().unwrap()
        };
        std::fs::write(&authorities, issue("localhost").cert.pem()).unwrap();
        let refused = Client::connect_with(&address, options.clone()).await.unwrap_err();
        assert_matches!(refused, ConnectError::Tls { .. });
        // The files are read for every connection.
        std::fs::write(&authorities, server.cert.pem()).unwrap();
        std::fs::write(&chain, server.cert.pem()).unwrap();
        std::fs::write(&key, server.signing_key.serialize_pem()).unwrap();
        let refused = Client::connect_with(&address, options.clone()).await.unwrap_err();
        assert_matches!(refused, ConnectError::Tls { .. });
        std::fs::write(&chain, ann.cert.pem()).unwrap();
        std::fs::write(&key, ann.signing_key.serialize_pem()).unwrap();
        let client = Client::connect_with(&address, options).await.unwrap();
        let identities = client.who_am_i().await.unwrap();
        assert!(identities.iter().any(|identity| &*identity.scheme == "x509"), "{identities:?}");
    });
}

#[tokio::test]
async fn client_warns_once_of_an_expired_certificate_and_waits_for_its_renewal() {
    let key = rcgen::KeyPair::generate().unwrap();
    let valid_until = |year| {
        let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        ClientTlsConfig {
            chain: params.self_signed(&key).unwrap().pem().into(),
            key: key.serialize_pem().into(),
            client_authorities: None,
            require_client_certificate: false,
        }
    };
    let log = CapturedLog::start();
    let ensemble = LocalEnsemble::start(1).unwrap();
    let tls = Arc::new(ClientTls::new(&valid_until(2001)).unwrap());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(RemoteClients::new(&ensemble.nodes()[0]).with_tls(Arc::clone(&tls)).accept(listener));
    let dir = tempfile::tempdir().unwrap();
    let authorities = dir.path().join("authorities");
    std::fs::write(&authorities, valid_until(3000).chain).unwrap();
    let certificates = Some(ClientCertificates { authorities, identity: None });
    let options = ConnectOptions { certificates, ..ConnectOptions::new().unwrap() };

    let mut connecting = Client::builder(address).options(options).into_future();
    // A permanent failure is reported after three seconds.
    let early = tokio::time::timeout(Duration::from_secs(5), &mut connecting).await;
    assert!(early.is_err(), "{early:?}");
    assert_eq!(log.warnings("a client cannot connect"), 1);
    tls.replace(&valid_until(3000)).unwrap();
    connecting.await.unwrap();
}

#[test]
fn request_that_is_too_long_is_refused_and_others_continue() {
    run(async {
        let (_ensemble, servers, _tasks) = start().await;
        let remote = Client::connect(&servers).await.unwrap();
        assert!(remote.create("/large", vec![0; 2 << 20]).await.unwrap_err().is(ErrorCode::BadArguments));
        remote.create("/small", "").await.unwrap();
    });
}

#[test]
fn multi_may_have_more_operations_than_the_first_version_of_the_protocol_allows() {
    run(async {
        let ensemble = LocalEnsemble::start(1).unwrap();
        let (server, _task) = accept(&ensemble.nodes()[0]).await;
        let remote = Client::connect(&server).await.unwrap();
        let check = Write::Check { path: "/".into(), expected: ExpectedVersion::Any };
        assert_eq!(remote.write(Write::Multi(vec![check; 20_001])).await.err(), None);
    });
}

#[test]
fn multi_creates_ten_thousand_nodes_with_paths_of_eight_elements() {
    run(async {
        let ensemble = LocalEnsemble::start(1).unwrap();
        let (server, _task) = accept(&ensemble.nodes()[0]).await;
        let remote = Client::connect(&server).await.unwrap();
        let parent = "/level".repeat(7);
        let ancestors = (1..=7).map(|depth| "/level".repeat(depth));
        let paths = ancestors.chain((0..10_000).map(|child| format!("{parent}/{child}")));
        let acl = Acl::open;
        let mode = CreateMode::PERSISTENT;
        let creates = paths.map(|path| Write::Create { path: path.into(), data: None, acl: acl(), mode });
        assert_eq!(remote.write(Write::Multi(creates.collect())).await.err(), None);
        assert_eq!(remote.exists(&parent).await.unwrap().unwrap().num_children, 10_000);
    });
}

#[test]
fn server_of_another_kind_is_reported() {
    run(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let _received = stream.read(&mut [0; 100]).await;
                let _sent = stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await;
            }
        });
        let error = Client::connect(&server).await.unwrap_err();
        assert_eq!(error, ConnectError::NotQuorate { server });
        assert_matches!(Client::connect("a:b").await, Err(ConnectError::Servers(_)));
    });
}

#[test]
fn client_that_speaks_another_protocol_is_disconnected() {
    run(async {
        let (_ensemble, servers, _tasks) = start().await;
        let server = servers.split(',').next().unwrap();
        for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"QRT-user\x00\x09\x00\x09", &[0; 64]] {
            let mut stream = TcpStream::connect(server).await.unwrap();
            stream.write_all(garbage).await.unwrap();
            let mut answer = Vec::new();
            // The server may reset the connection, because it has not read everything.
            let _ended = stream.read_to_end(&mut answer).await;
            assert!(answer.is_empty() || answer.last() == Some(&1), "{answer:?}");
        }
    });
}

#[tokio::test]
async fn worker_with_an_older_protocol_is_refused_and_the_log_says_how_to_upgrade() {
    let log = CapturedLog::start();
    let ensemble = LocalEnsemble::start(1).unwrap();
    let service = RemoteClients::new(&ensemble.nodes()[0]);
    for _ in 0..2 {
        let (mut worker, stream) = tokio::io::duplex(64);
        worker.write_all(b"QRT-user\x00\x01\x00\x02").await.unwrap();
        let ended = service.serve(stream, Vec::new(), |_| ()).await;
        assert_matches!(ended, Err(ServeError::Refused(Refused::Version)));
    }
    assert_eq!(log.warnings("upgrade through 0.2.0"), 1);
}

#[test]
fn client_waits_for_a_server_that_starts_later() {
    run(async {
        let ensemble = LocalEnsemble::start(1).unwrap();
        // The port is bound, so no other test gets it. It refuses connections until `listen`.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        let mut options = ConnectOptions::new().unwrap();
        options.client = ClientOptions { retry_max: Duration::from_millis(20), ..options.client };
        let connecting = tokio::spawn(async move {
            Client::connect_with(&address.to_string(), options).await.unwrap().sync().await
        });
        let listener = socket.listen(8).unwrap();
        let _service = tokio::spawn(RemoteClients::new(&ensemble.nodes()[0]).accept(listener));
        connecting.await.unwrap().unwrap();
    });
}

#[tokio::test]
async fn full_server_counts_the_clients_that_it_refuses_and_warns_once() {
    let log = CapturedLog::start();
    let ensemble = LocalEnsemble::start(1).unwrap();
    let node = &ensemble.nodes()[0];
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(RemoteClients::new(node).with_limit(0).accept(listener));
    for _ in 0..3 {
        let mut refused = TcpStream::connect(address).await.unwrap();
        assert_eq!(refused.read(&mut [0]).await.unwrap(), 0);
    }
    assert_eq!(node.host_state().rejected_connections.load(Ordering::Relaxed), 3);
    assert_eq!(log.warnings("connection limit"), 1);
}

use bytes::Bytes;
use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::record::{
    AclResponse, AuthPacket, ConnectRequest, ConnectResponse, CreateRequest, DataResponse, PathRequest,
    PathResponse, ReadRequest, Record, RequestBody, SetDataRequest, SetWatches, VersionedRequest,
    WatcherEvent, xid,
};
use crate::words::Word;
use crate::{ServeOptions, record};
use quorate::types::{Acl, AclEntry, Identity, Permissions, Zxid};

use super::ensemble::{Client, LONG, Servers, connect_request, create};

fn read(path: &str, watch: bool) -> ReadRequest {
    ReadRequest { path: path.into(), watch }
}

fn set(path: &str, data: &'static [u8]) -> RequestBody {
    RequestBody::SetData(SetDataRequest {
        path: path.into(),
        data: Some(Bytes::from_static(data)),
        version: -1,
    })
}

#[tokio::test]
async fn write_at_one_server_fires_a_watch_and_can_be_read_at_another() {
    let servers = Servers::start(3, ServeOptions::default).await;
    let mut writer = servers.client(0).await;
    let mut reader = servers.client(1).await;
    let (header, mut body) = writer.call(&create("/a", 0)).await;
    assert_eq!((header.xid, header.err), (1, 0));
    assert_eq!(PathResponse::decode(&mut body).unwrap().path.as_str(), "/a");

    reader.call(&RequestBody::Sync(PathRequest { path: "/".into() })).await;
    let (header, mut body) = reader.call(&RequestBody::GetData(read("/a", true))).await;
    assert_eq!(header.err, 0);
    assert_eq!(DataResponse::decode(&mut body).unwrap().data.unwrap(), "x");

    let (written, _) = writer.call(&set("/a", b"y")).await;
    let (header, mut body) = reader.answer().await.unwrap();
    assert_eq!((header.xid, header.zxid), (xid::NOTIFICATION, written.zxid));
    assert_eq!(WatcherEvent::decode(&mut body), Ok(WatcherEvent { kind: 3, state: 3, path: "/a".into() }));
    let (_, mut body) = reader.call(&RequestBody::GetData(read("/a", false))).await;
    assert_eq!(DataResponse::decode(&mut body).unwrap().data.unwrap(), "y");
}

#[tokio::test]
async fn session_moves_to_another_server_only_with_its_password() {
    let servers = Servers::start(3, ServeOptions::default).await;
    let mut first = servers.client(0).await;
    first.call(&create("/e", 1)).await;
    let resume = ConnectRequest {
        session: first.session,
        password: Some(first.password.clone()),
        ..connect_request()
    };

    for wrong in [&[0; 16][..], &[1; 15], &[]] {
        let mut thief = Client::dial(servers.address(1)).await;
        let request = ConnectRequest { password: Some(Bytes::copy_from_slice(wrong)), ..resume.clone() };
        assert_eq!(thief.connect(&request).await, Some(ConnectResponse::expired(Some(false))));
        assert!(thief.answer().await.is_none());
    }
    assert_eq!(first.error_of(&RequestBody::Ping).await, 0, "the owner is still attached");

    let mut second = Client::dial(servers.address(1)).await;
    let response = second.connect(&resume).await.unwrap();
    assert_eq!(response.session, first.session);
    assert_eq!(second.error_of(&RequestBody::Exists(read("/e", false))).await, 0);
    assert_eq!(second.error_of(&RequestBody::CloseSession).await, 0);
    assert!(second.answer().await.is_none());
    let mut third = servers.client(1).await;
    assert_eq!(
        third.error_of(&RequestBody::Exists(read("/e", false))).await,
        -101,
        "closing the session must delete its ephemeral node"
    );
}

#[tokio::test]
async fn server_that_is_behind_the_client_closes_without_a_reply() {
    let servers = Servers::start(1, ServeOptions::default).await;
    let mut client = Client::dial(servers.address(0)).await;
    let request = ConnectRequest { last_zxid_seen: i64::MAX, ..connect_request() };
    assert_eq!(client.connect(&request).await, None);
}

#[tokio::test]
async fn session_timeouts_are_clamped_to_the_bounds_of_the_server() {
    let servers = Servers::start(1, ServeOptions::default).await;
    for (requested, granted) in [(i32::MIN, 400), (0, 400), (1_234, 1_234), (i32::MAX, LONG as i32)] {
        let mut client = Client::dial(servers.address(0)).await;
        let request = ConnectRequest { timeout: requested, ..connect_request() };
        assert_eq!(client.connect(&request).await.unwrap().timeout, granted);
    }
}

#[tokio::test]
async fn invalid_paths_have_the_error_code_of_each_operation() {
    let servers = Servers::start(1, ServeOptions::default).await;
    let mut client = servers.client(0).await;
    let bad = [
        "",
        "a",
        "/a/",
        "//",
        "//a",
        "/./a",
        "/../a",
        "/a/.",
        "/a/..",
        "/\u{1}",
        "/\u{1f}",
        "/\u{7f}",
        "/\u{9f}",
        "/\u{e000}",
        "/\u{f8ff}",
        "/\u{fff0}",
        "/\u{ffff}",
        "/\u{fffd}",
        "/\u{1f600}",
    ];
    client.call(&create("/a", 0)).await;
    for path in bad {
        let error = client.error_of(&create(path, 0)).await;
        // A missing parent is reported before the rest of the path is checked.
        assert!(error == -8 || (error == -101 && path.contains("/.")), "create {path:?}: {error}");
        assert_eq!(client.error_of(&RequestBody::GetData(read(path, false))).await, -101, "get {path:?}");
        assert_eq!(client.error_of(&RequestBody::Exists(read(path, true))).await, -101, "exists {path:?}");
    }
    for path in ["/a\0b", "\0"] {
        assert_eq!(client.error_of(&create(path, 0)).await, -8);
        assert_eq!(client.error_of(&RequestBody::Exists(read(path, false))).await, -8);
        assert_eq!(client.error_of(&RequestBody::GetData(read(path, false))).await, -8);
    }
    for path in ["/a..b", "/...", "/a/b\u{a0}"] {
        assert_eq!(client.error_of(&create(path, 0)).await, 0, "{path:?}");
    }
    for path in ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"] {
        let delete = RequestBody::Delete(VersionedRequest { path: path.into(), version: -1 });
        assert_eq!(client.error_of(&delete).await, -8, "{path}");
    }
    assert_eq!(client.error_of(&create("/a", 0)).await, -110);
    assert_eq!(client.error_of(&create("/missing/a", 0)).await, -101);
    assert_eq!(
        client.error_of(&RequestBody::Delete(VersionedRequest { path: "/a".into(), version: -1 })).await,
        -111
    );
    assert_eq!(
        client.error_of(&RequestBody::Delete(VersionedRequest { path: "/...".into(), version: 4 })).await,
        -103
    );
    assert_eq!(client.error_of(&create("/e", 1)).await, 0);
    assert_eq!(client.error_of(&create("/e/c", 0)).await, -108);
    let deep = "/d".repeat(250_000);
    assert_eq!(client.error_of(&create(&deep, 0)).await, -8, "the path is too deep");
    assert_eq!(client.error_of(&RequestBody::Exists(read(&deep, true))).await, -101);
}

#[tokio::test]
async fn acls_apply_to_reads_writes_and_watches() {
    let servers = Servers::start(1, ServeOptions::default).await;
    let mut ann = servers.client(0).await;
    let mut eve = servers.client(0).await;
    let auth = Some(Bytes::from_static(b"ann:pw"));
    assert_eq!(
        ann.error_of(&RequestBody::Auth(AuthPacket { kind: 0, scheme: "digest".into(), auth })).await,
        0
    );
    let secret = |path: &str, acl: Acl| {
        RequestBody::Create(CreateRequest {
            path: path.into(),
            data: Some(Bytes::from_static(b"s")),
            acl,
            flags: 0,
        })
    };
    assert_eq!(ann.error_of(&secret("/s", Acl::creator_only())).await, 0);
    assert_eq!(ann.error_of(&secret("/t", Acl::new([]))).await, -114);
    let entry = |scheme| AclEntry { permissions: Permissions::ALL, identity: Identity::new(scheme, "x") };
    assert_eq!(ann.error_of(&secret("/t", Acl::new([entry("bogus")]))).await, -114);
    assert_eq!(eve.error_of(&secret("/t", Acl::creator_only())).await, -114, "eve has not authenticated");

    assert_eq!(eve.error_of(&RequestBody::GetData(read("/s", false))).await, -102);
    assert_eq!(eve.error_of(&set("/s", b"e")).await, -102);
    assert_eq!(eve.error_of(&create("/s/x", 0)).await, -102);
    assert_eq!(eve.error_of(&RequestBody::GetAcl(PathRequest { path: "/s".into() })).await, -102);

    // Watches report changes only for znodes that the client may read. This includes watches registered again after a reconnect.
    let watches = SetWatches { since: Zxid::ZERO, data: vec![], exist: vec!["/s".into()], child: vec![] };
    assert_ne!(eve.call(&RequestBody::SetWatches(watches)).await.0.xid, xid::NOTIFICATION);
    let watch = RequestBody::AddWatch(record::AddWatchRequest { path: "/".into(), mode: 1 });
    assert_eq!(eve.error_of(&watch).await, 0);
    assert_eq!(ann.error_of(&set("/s", b"t")).await, 0);
    assert_eq!(ann.error_of(&create("/open", 0)).await, 0);
    let (header, mut body) = eve.answer().await.unwrap();
    assert_eq!(header.xid, xid::NOTIFICATION);
    assert_eq!(WatcherEvent::decode(&mut body).unwrap().path.as_str(), "/open");

    let (_, mut body) = ann.call(&RequestBody::GetAcl(PathRequest { path: "/s".into() })).await;
    let acl = AclResponse::decode(&mut body).unwrap().acl;
    assert_eq!(&*acl.entries()[0].identity.id, "ann:RYbu6l5aZwqon8VWmkcGvezdzfc=");
}

#[tokio::test]
async fn four_letter_words_are_answered_for_clients_and_for_the_program() {
    let servers = Servers::start(1, ServeOptions::default).await;
    let _client = servers.client(0).await;
    let mut socket = Client::dial(servers.address(0)).await.stream;
    socket.write_all(b"srvr\n").await.unwrap();
    let mut text = String::new();
    socket.read_to_string(&mut text).await.unwrap();
    assert!(text.starts_with("Zookeeper version: 3.9."), "{text}");
    assert!(text.contains("\nMode: leader\nNode count: 4\n"), "{text}");
    let metrics = servers.services[0].word(Word::Mntr).await;
    assert!(metrics.contains("zk_global_sessions\t1\n"), "{metrics}");
    servers.nodes[0].shutdown();
}

#[tokio::test]
async fn four_letter_words_query_the_node_only_for_what_they_show() {
    let servers = Servers::start(1, ServeOptions::default).await;
    // The runtime has one thread, so the node runs only while this task awaits. A response that is ready at once
    // therefore did not query the node.
    for word in [Word::Ruok, Word::Envi, Word::Gtmk, Word::Stmk] {
        assert!(servers.services[0].word(word).now_or_never().is_some(), "{word} must not query the node");
    }
    for word in [
        Word::Isro,
        Word::Crst,
        Word::Srst,
        Word::Conf,
        Word::Dirs,
        Word::Hash,
        Word::Srvr,
        Word::Stat,
        Word::Cons,
    ] {
        let mut text = Box::pin(servers.services[0].word(word));
        assert!((&mut text).now_or_never().is_none(), "{word} must check whether there is a quorum");
        // The node answers in order. So once it has answered this query, it has answered the word's first query too.
        servers.nodes[0].status().await.unwrap();
        assert!((&mut text).now_or_never().is_some(), "{word} must query the node only once");
    }
}

#[tokio::test]
async fn sessions_ephemerals_and_watches_can_be_listed() {
    let servers = Servers::start(3, ServeOptions::default).await;
    let mut ann = servers.client(0).await;
    let mut bob = servers.client(1).await;
    ann.call(&create("/e", 1)).await;
    bob.call(&RequestBody::Sync(PathRequest { path: "/".into() })).await;
    bob.call(&RequestBody::GetData(read("/e", true))).await;
    let service = &servers.services[1];
    let dump = service.word(Word::Dump).await;
    assert!(dump.contains(&format!("Sessions with Ephemerals (1):\n{}:\n\t/e\n", ann.session)), "{dump}");
    assert!(dump.contains(&format!("\n{}\t{LONG}ms\n", bob.session)), "{dump}");
    assert_eq!(service.word(Word::Wchc).await, format!("{}\n\t/e\n\n", bob.session));
    assert_eq!(service.word(Word::Wchs).await, "1 connections watching 1 paths\nTotal watches:1\n");
    assert_eq!(servers.services[0].word(Word::Wchp).await, "\n", "each server lists only its own watches");

    let report = service.report(Word::Cons).await;
    let [connection] = &report.connections[..] else { panic!("{:?}", report.connections) };
    assert_eq!((connection.session, connection.timeout_millis), (bob.session, LONG));
    assert_eq!((connection.activity.received, connection.activity.sent), (3, 3));
    service.word(Word::Crst).await;
    assert!(service.registry().connections()[0].activity.is_empty());
}

#[tokio::test]
async fn client_with_many_requests_at_once_is_slowed_down_but_not_disconnected() {
    let servers = Servers::start(1, ServeOptions::default).await;
    let mut client = servers.client(0).await;
    for number in 0..1_000 {
        client.send(&create(&format!("/{number}"), 0)).await;
    }
    for _ in 0..1_000 {
        assert_eq!(client.answer().await.unwrap().0.err, 0);
    }
}

#[tokio::test]
async fn listener_of_a_stopped_node_responds_that_it_does_not_serve() {
    let servers = Servers::start(1, ServeOptions::default).await;
    let mut client = servers.client(0).await;
    servers.nodes[0].shutdown();
    assert!(client.answer().await.is_none());
    let mut late = Client::dial(servers.address(0)).await;
    assert_eq!(late.connect(&connect_request()).await, None);
    let text = servers.services[0].word(Word::Srvr).await;
    assert_eq!(text, "This ZooKeeper instance is not currently serving requests\n");
    assert_eq!(servers.services[0].word(Word::Ruok).await, "imok");
}

#[tokio::test]
async fn remote_clients_of_quorate_use_the_same_port() {
    let servers = Servers::start(1, ServeOptions::default).await;
    let remote = quorate::Client::connect(&servers.address(0).to_string()).await.unwrap();
    remote.create("/a", "x").await.unwrap();
    let mut client = servers.client(0).await;
    assert_eq!(client.call(&RequestBody::GetData(read("/a", false))).await.0.err, 0);
    let registry = servers.services[0].registry();
    assert!(registry.connections().iter().any(|report| Some(report.session) == remote.session_id()));
    servers.services[0].stop();
    assert!(client.answer().await.is_none());
}

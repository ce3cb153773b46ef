use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::record::{CreateRequest, ReadRequest, RequestBody};
use crate::{ConnectionOptions, ServeOptions, serve};
use quorate::types::Acl;

use super::ensemble::{Client, LONG, Servers, connect_request, create};

#[tokio::test]
async fn number_of_connections_from_one_address_is_limited() {
    let servers =
        Servers::start(1, || ServeOptions { connections_per_address: 2, ..ServeOptions::default() }).await;
    let first = servers.client(0).await;
    let mut second = servers.client(0).await;
    let mut third = Client::dial(servers.address(0)).await.stream;
    assert_eq!(third.read(&mut [0; 1]).await.unwrap_or(0), 0, "the third connection must be refused");
    assert_eq!(second.error_of(&RequestBody::Ping).await, 0);
    drop(first);
    // A new client is accepted as soon as the server has noticed that the first client has disconnected.
    loop {
        let mut again = Client::dial(servers.address(0)).await;
        if again.stream.write_all(b"ruok").await.is_ok()
            && again.stream.read(&mut [0; 1]).await.unwrap_or(0) > 0
        {
            break;
        }
    }
}

#[tokio::test]
async fn silent_connections_give_way_to_clients_at_the_limit() {
    let servers = Servers::start(1, || ServeOptions { connections: 2, ..ServeOptions::default() }).await;
    let mut first = servers.client(0).await;
    assert_eq!(first.error_of(&RequestBody::Ping).await, 0);
    let mut silent = Client::dial(servers.address(0)).await.stream;
    let mut second = servers.client(0).await;
    assert_eq!(silent.read(&mut [0; 1]).await.unwrap_or(0), 0, "the silent connection must be closed");
    assert_eq!(second.error_of(&RequestBody::Ping).await, 0);
    let mut third = Client::dial(servers.address(0)).await.stream;
    assert_eq!(third.read(&mut [0; 1]).await.unwrap_or(0), 0, "a third client must be refused");
    assert_eq!((first.error_of(&RequestBody::Ping).await, second.error_of(&RequestBody::Ping).await), (0, 0));
}

#[tokio::test]
async fn silent_connection_is_closed() {
    let servers = Servers::start(1, ServeOptions::default).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let options = ServeOptions { handshake: Duration::from_millis(50), ..ServeOptions::default() };
    let (service, driver) = serve(&servers.nodes[0], listener, options).unwrap();
    tokio::spawn(driver);
    let mut silent = Client::dial(service.local_addr()).await.stream;
    let mut slow = Client::dial(service.local_addr()).await.stream;
    // The server may have closed the connection already.
    let _ = slow.write_all(&[0, 0, 0]).await;
    assert_eq!(silent.read(&mut [0; 1]).await.unwrap_or(0), 0);
    assert_eq!(slow.read(&mut [0; 1]).await.unwrap_or(0), 0);
}

#[tokio::test]
async fn client_that_reads_slowly_delays_no_others_and_loses_nothing() {
    let servers = Servers::start(1, || {
        let connection = ConnectionOptions { unsent_len: 64 << 20, ..ConnectionOptions::default() };
        ServeOptions { connection: Arc::new(connection), ..ServeOptions::default() }
    })
    .await;
    let mut other = servers.client(0).await;
    let data = Some(Bytes::from(vec![7; 500_000]));
    let large = CreateRequest { path: "/large".into(), data, acl: Acl::open(), flags: 0 };
    assert_eq!(other.error_of(&RequestBody::Create(large)).await, 0);
    let mut slow = servers.client(0).await;
    let read = RequestBody::GetData(ReadRequest { path: "/large".into(), watch: false });
    // The replies are far more data than sockets and buffers hold, but less than the server's limit for one client.
    for _ in 0..400 {
        slow.send(&read).await;
    }
    for number in 0..20 {
        assert_eq!(other.error_of(&create(&format!("/{number}"), 0)).await, 0);
    }
    // The slow client was not disconnected, and gets all replies.
    for _ in 0..400 {
        assert_eq!(slow.answer().await.unwrap().0.err, 0);
    }
}

#[tokio::test]
async fn stopped_listener_disconnects_its_clients_and_the_node_keeps_running() {
    let servers = Servers::start(1, ServeOptions::default).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let long = Duration::from_millis(LONG.into());
    let options = ServeOptions { handshake: long, close_timeout: long, ..ServeOptions::default() };
    let (service, driver) = serve(&servers.nodes[0], listener, options).unwrap();
    let driver = tokio::spawn(driver);
    let mut client = Client::dial(service.local_addr()).await;
    client.connect(&connect_request()).await.unwrap();
    assert_eq!(service.registry().len(), 1);
    service.stop();
    assert!(client.answer().await.is_none());
    drop(client);
    driver.await.unwrap();
    assert!(service.registry().is_empty());
    assert_eq!(servers.client(0).await.error_of(&RequestBody::Ping).await, 0);
}

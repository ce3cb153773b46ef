use std::sync::mpsc;

use bytes::{Bytes, BytesMut};

use crate::ConnectionOptions;
use crate::record::{
    ConnectRequest, ReadRequest, Record, RequestBody, RequestHeader, encode_frame, frame_of,
};
use quorate::node::Delivery;
use quorate::peer::Connected;
use quorate::types::{ClientId, Password};

use super::*;

fn register(registry: &Arc<ConnectionRegistry>) -> Registration {
    registry.register("10.0.0.1:4711".parse().unwrap(), false, 0, 0).unwrap()
}

/// Returns a connection whose client has a session.
fn open() -> ClientConnection {
    let mut connection = ClientConnection::new(Arc::new(ConnectionOptions::default()), Vec::new());
    let request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout: 10_000,
        session: SessionId::NONE,
        password: Some(Bytes::from_static(&[0; 16])),
        read_only: Some(false),
    };
    connection.handle_bytes(Time::ZERO, &frame_of(&request));
    let connected = Connected {
        client: ClientId::new(1),
        session: SessionId::from_u64(7),
        password: Password::new([0; 16]),
        timeout_millis: 10_000,
        resumed: false,
    };
    connection.handle_delivery(Time::ZERO, Delivery::Connected(connected));
    connection
}

/// Passes a request to the connection. The request is never answered, so it stays outstanding.
fn send_request(connection: &mut ClientConnection) {
    let body = RequestBody::GetData(ReadRequest { path: "/".into(), watch: false });
    let mut frame = BytesMut::new();
    encode_frame(&mut frame, |output| {
        RequestHeader { xid: 1, op: body.op() }.encode(output);
        body.encode(output);
    });
    connection.handle_bytes(Time::ZERO, &frame);
}

fn report(registry: &ConnectionRegistry, lists_connections: bool) -> ServerReport {
    let mut report = ServerReport::stopped();
    registry.fill(&mut report, lists_connections);
    report
}

#[test]
fn total_of_outstanding_requests_is_the_sum_over_all_connections() {
    let registry = Arc::new(ConnectionRegistry::new());
    let ann = register(&registry);
    let bob = register(&registry);
    let mut ann_connection = open();
    let mut bob_connection = open();
    let check = |each: &[usize]| {
        let report = report(&registry, true);
        let listed: Vec<usize> = report.connections.iter().map(|connection| connection.outstanding).collect();
        assert_eq!((report.outstanding, &*listed), (each.iter().sum(), each));
    };
    check(&[0, 0]);
    send_request(&mut ann_connection);
    send_request(&mut ann_connection);
    send_request(&mut bob_connection);
    ann.update(&mut ann_connection);
    ann.update(&mut ann_connection);
    bob.update(&mut bob_connection);
    check(&[2, 1]);
    // Closing drops the outstanding requests but records no `Activity`. The registry must still notice the change.
    ann_connection.take_activity();
    ann_connection.close();
    ann.update(&mut ann_connection);
    check(&[0, 1]);
    drop(bob);
    check(&[0]);
    drop(ann);
    check(&[]);
}

#[tokio::test]
async fn connections_without_a_session_are_closed_oldest_first() {
    let registry = Arc::new(ConnectionRegistry::new());
    let mut tasks = Vec::new();
    for number in 0..4 {
        let registration = register(&registry);
        if number == 1 {
            registration.update(&mut open());
        }
        let number = registration.number();
        let task = tokio::spawn(async move {
            let _registration = registration;
            std::future::pending::<()>().await;
        });
        registry.set_task(number, task.abort_handle());
        tasks.push(task);
    }
    assert_eq!(registry.close_sessionless(2), 2);
    let third = tasks.remove(2);
    assert!(third.await.unwrap_err().is_cancelled() && tasks.remove(0).await.unwrap_err().is_cancelled());
    assert_eq!(registry.len(), 2);
    assert_eq!(registry.close_sessionless(2), 1, "the connection with a session must stay open");
    assert_eq!(registry.len(), 1);
}

#[test]
fn reading_only_the_counters_locks_no_connection() {
    let registry = Arc::new(ConnectionRegistry::new());
    let registration = register(&registry);
    let locked = registration.entry.counters.lock();
    let (sender, receiver) = mpsc::channel();
    let shared = Arc::clone(&registry);
    let thread = std::thread::spawn(move || sender.send(report(&shared, false).connection_count));
    let count = receiver.recv();
    drop(locked);
    thread.join().unwrap().unwrap();
    assert_eq!(count, Ok(1), "the report must not wait for the connection's lock");
}

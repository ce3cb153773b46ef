//! Servers are added, removed and moved while the transport runs.

use std::assert_matches;

use super::handshake::read_until_closed;
use super::link::{accept_both_lanes, fake_peer, read_frame};
use super::*;

impl Ports {
    fn list(&self, servers: &[ServerId]) -> BTreeMap<ServerId, String> {
        servers.iter().map(|&server| (server, self.address(server).to_string())).collect()
    }
}

/// Sends `number` from `guest` until `host` receives it: frames are lost while a connection is replaced.
async fn send_until_received(guest: &TcpTransport, host: &TcpTransport, lane: Lane, number: u64) {
    loop {
        guest.send(ONE, lane, frame(number));
        let received = tokio::time::timeout(Duration::from_millis(10), next(host)).await;
        if received == Ok((TWO, number)) {
            return;
        }
    }
}

#[tokio::test]
async fn server_outside_the_list_is_answered_on_its_own_connections() {
    let ports = Ports::of([ONE, TWO]);
    let two = ports.start(TWO);
    let one =
        ports.start_with(TcpConfig { peers: BTreeMap::new(), ..ports.config(ONE, Security::LoopbackOnly) });
    for lane in [Lane::Urgent, Lane::Bulk] {
        two.send(ONE, lane, frame(1));
        assert_eq!(next(&one).await, (TWO, 1));
        one.send(TWO, lane, frame(2));
        assert_eq!(next(&two).await, (ONE, 2));
    }
    assert_eq!(one.links(), []);
}

#[tokio::test]
async fn added_server_is_connected_and_removed_server_returns_as_a_guest() {
    let ports = Ports::of([ONE, TWO]);
    let two = ports.start(TWO);
    let one =
        ports.start_with(TcpConfig { peers: BTreeMap::new(), ..ports.config(ONE, Security::LoopbackOnly) });
    send_until_received(&two, &one, Lane::Bulk, 0).await;

    one.set_peers(&ports.list(&[ONE, TWO]));
    assert_eq!(one.peers(), ports.list(&[ONE, TWO]));
    one.send(TWO, Lane::Bulk, frame(1));
    assert_eq!(next(&two).await, (ONE, 1));
    send_until_received(&two, &one, Lane::Bulk, 2).await;

    // The last frame before the removal must arrive, because it notifies the server that it was removed.
    one.send(TWO, Lane::Bulk, frame(3));
    one.set_peers(&ports.list(&[ONE]));
    assert_eq!(next(&two).await, (ONE, 3));
    assert_eq!(one.links(), []);
    send_until_received(&two, &one, Lane::Bulk, 4).await;
    one.send(TWO, Lane::Bulk, frame(5));
    assert_eq!(next(&two).await, (ONE, 5));
}

#[tokio::test]
async fn unchanged_connections_stay_open_when_the_list_changes() {
    let ports = Ports::of([ONE, TWO, THREE]);
    let listener = fake_peer(&ports, TWO);
    let one = ports.start(ONE);
    let (mut urgent, mut bulk) = accept_both_lanes(&listener).await;
    for number in 0..10 {
        let list = if number % 2 == 0 { ports.list(&[TWO]) } else { ports.list(&[TWO, THREE]) };
        one.set_peers(&list);
        one.send(TWO, Lane::Urgent, frame(number));
        one.send(TWO, Lane::Bulk, frame(number));
        assert_eq!((read_frame(&mut urgent).await, read_frame(&mut bulk).await), (number, number));
    }
    let another = ports.listener(TWO).accept().map(drop).map_err(|error| error.kind());
    assert_eq!(another, Err(std::io::ErrorKind::WouldBlock));
}

#[tokio::test]
async fn server_is_reached_at_its_old_address_until_it_has_moved() {
    let ports = Ports::of([ONE, TWO, THREE]);
    let old = fake_peer(&ports, TWO);
    let new = fake_peer(&ports, THREE);
    let mut config = ports.config(ONE, Security::LoopbackOnly);
    config.peers = ports.list(&[TWO]);
    config.limits.retry_min = Duration::from_millis(1);
    config.limits.retry_max = Duration::from_millis(1);
    let one = ports.start_with(config);
    let (mut urgent, mut bulk) = accept_both_lanes(&old).await;
    one.set_peers(&BTreeMap::from([(TWO, ports.address(THREE).to_string())]));
    // A connection to the new address is open, but nobody answers there yet.
    let moving = (new.accept().await.unwrap().0, new.accept().await.unwrap().0);
    for number in 0..10 {
        one.send(TWO, Lane::Urgent, frame(number));
        one.send(TWO, Lane::Bulk, frame(number));
        assert_eq!((read_frame(&mut urgent).await, read_frame(&mut bulk).await), (number, number));
    }

    drop(moving);
    let (mut new_urgent, mut new_bulk) = accept_both_lanes(&new).await;
    // The old connections are closed when the new ones are in use.
    read_until_closed(urgent).await;
    read_until_closed(bulk).await;
    one.send(TWO, Lane::Urgent, frame(10));
    one.send(TWO, Lane::Bulk, frame(11));
    assert_eq!((read_frame(&mut new_urgent).await, read_frame(&mut new_bulk).await), (10, 11));
}

#[tokio::test]
async fn wrong_new_address_is_reported_and_the_old_connection_stays() {
    let ports = Ports::of([ONE, TWO]);
    let listener = fake_peer(&ports, TWO);
    let one = ports.start(ONE);
    let (mut urgent, _bulk) = accept_both_lanes(&listener).await;
    // Nobody listens at this port.
    let unused = Ports::of([THREE]).release()[&THREE];
    one.set_peers(&BTreeMap::from([(TWO, unused.to_string())]));
    wait_for_links(&one, TWO, |link| link.connected && matches!(link.error, Some(LinkError::Connect(_))))
        .await;
    one.send(TWO, Lane::Urgent, frame(1));
    assert_eq!(read_frame(&mut urgent).await, 1);
    // The new address refuses connections, but server 2 is still running and must not be reported as gone.
    assert_eq!(one.next_gone().now_or_never(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_frame_is_lost_when_a_connection_is_replaced() {
    let ports = Ports::of([ONE, TWO]);
    // `limits.ping` is also the timeout for draining the old connection. Make it long, so that a busy machine
    // loses no frames.
    let [mut first, mut second] = [ONE, TWO].map(|server| ports.config(server, Security::LoopbackOnly));
    first.limits.ping = NEVER / 2;
    second.limits.ping = NEVER / 2;
    // The receiver's queue is short, so the sender is always blocked in the middle of a frame.
    let two = ports.start_with(with_queue_limit(second, 2));
    let one = ports.start_with(first);
    let content = Bytes::from(vec![7; 100 << 10]);
    for number in 0_u64..400 {
        one.send(TWO, Lane::Bulk, codec::encode_frame(&(number, &content)).unwrap());
    }
    for number in 0_u64..400 {
        let (from, frame) = two.recv().await.unwrap();
        assert_eq!((from, codec::decode_frame(&frame).unwrap()), (ONE, (number, content.clone())));
        if number == 100 {
            one.links.shared.peers.reconnect();
        }
    }
}

#[tokio::test]
async fn server_that_stopped_to_move_is_reported_as_gone() {
    let mut ports = Ports::of([ONE, TWO, THREE]);
    let [first, second] = [ONE, TWO].map(|server| ports.config(server, Security::LoopbackOnly));
    let new_address = ports.list(&[THREE]).remove(&THREE).unwrap();
    ports.release();
    let one = TcpTransport::bind(first).unwrap();
    let two = TcpTransport::bind(second).unwrap();
    wait_for_links(&one, TWO, |link| link.connected).await;
    wait_for_links(&two, ONE, |link| link.connected).await;
    one.set_peers(&BTreeMap::from([(TWO, new_address)]));
    two.send(ONE, Lane::Bulk, frame(1));
    assert_eq!(next(&one).await, (TWO, 1));
    assert_eq!(one.next_gone().now_or_never(), None);
    drop(two);
    assert_eq!(one.next_gone().await, TWO);
}

#[tokio::test]
async fn probe_finds_out_which_server_listens_at_an_address() {
    let mut ports = Ports::of([ONE, TWO, THREE]);
    let _two = ports.start(TWO);
    let config = ports.config(ONE, Security::LoopbackOnly);
    let addresses = ports.release();
    let at_two = addresses[&TWO].to_string();
    let unused = addresses[&THREE].to_string();
    assert_eq!(config.probe(TWO, &at_two).await, Ok(()));
    assert_eq!(config.probe(THREE, &at_two).await, Err(LinkError::Refused(ConnectionRefusal::WrongServer)));
    assert_matches!(config.probe(THREE, &unused).await, Err(LinkError::Connect(_)));
}

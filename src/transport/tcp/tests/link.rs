//! Connections between two servers that know each other.

use futures::FutureExt as _;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::*;
use crate::transport::links::greeting::GREETING_LEN;
use crate::transport::links::hello::{Hello, PROTOCOL, encode_answer};

/// Accepts the next connection as a fake peer, whichever lane it is for, and completes the handshake.
pub(super) async fn accept_lane(listener: &TcpListener) -> (Lane, TcpStream) {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut hello = [0; Hello::LEN];
    stream.read_exact(&mut hello).await.unwrap();
    let hello = Hello::decode(&hello[GREETING_LEN..]).unwrap();
    stream.write_all(&encode_answer(PROTOCOL.versions, Ok(()))).await.unwrap();
    (hello.lane, stream)
}

pub(super) async fn accept_both_lanes(listener: &TcpListener) -> (TcpStream, TcpStream) {
    match (accept_lane(listener).await, accept_lane(listener).await) {
        ((Lane::Urgent, urgent), (Lane::Bulk, bulk)) | ((Lane::Bulk, bulk), (Lane::Urgent, urgent)) => {
            (urgent, bulk)
        }
        _ => panic!("both connections are for the same lane"),
    }
}

/// Listens at the port of `server`, as a fake peer.
pub(super) fn fake_peer(ports: &Ports, server: ServerId) -> TcpListener {
    let listener = ports.listener(server);
    listener.set_nonblocking(true).unwrap();
    TcpListener::from_std(listener).unwrap()
}

/// Reads the next frame, and returns its number. Skips the pings before it.
pub(super) async fn read_frame(stream: &mut TcpStream) -> u64 {
    let mut bytes = vec![0; frame(0).len()];
    let (start, rest) = bytes.split_at_mut(4);
    stream.read_exact(start).await.unwrap();
    while start == b"QRT~" {
        stream.read_exact(start).await.unwrap();
    }
    stream.read_exact(rest).await.unwrap();
    codec::decode_frame(&Bytes::from(bytes)).unwrap()
}

#[tokio::test]
async fn frames_go_both_ways_in_both_lanes() {
    let ports = Ports::of([ONE, TWO]);
    let one = ports.start(ONE);
    let two = ports.start(TWO);
    one.send(TWO, Lane::Urgent, frame(1));
    assert_eq!(next(&two).await, (ONE, 1));
    one.send(TWO, Lane::Bulk, frame(2));
    assert_eq!(next(&two).await, (ONE, 2));
    two.send(ONE, Lane::Urgent, frame(3));
    assert_eq!(next(&one).await, (TWO, 3));
    two.send(ONE, Lane::Bulk, frame(4));
    assert_eq!(next(&one).await, (TWO, 4));
    assert_eq!(one.local_addr(), ports.address(ONE));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_lane_keeps_the_order_of_its_frames() {
    let ports = Ports::of([ONE, TWO]);
    let one = ports.start(ONE);
    let two = ports.start(TWO);
    let mut expected = [0, 1];
    for block in 0..100 {
        for number in (block * 100..(block + 1) * 100).step_by(2) {
            one.send(TWO, Lane::Bulk, frame(number));
            one.send(TWO, Lane::Urgent, frame(number + 1));
        }
        for _ in 0..100 {
            let (_, number) = next(&two).await;
            let lane = usize::try_from(number % 2).unwrap();
            assert_eq!(number, expected[lane]);
            expected[lane] += 2;
        }
    }
}

#[tokio::test]
async fn the_largest_frame_arrives_whole() {
    let ports = Ports::of([ONE, TWO]);
    let one = ports.start(ONE);
    let two = ports.start(TWO);
    let large = large_frame(codec::MAX_BODY_LEN - 16);
    one.send(TWO, Lane::Bulk, large.clone());
    let (from, arrived) = two.recv().await.unwrap();
    assert_eq!(from, ONE);
    assert!(arrived == large);
}

#[tokio::test]
async fn frames_sent_before_the_peer_started_arrive_once_it_does() {
    let mut ports = Ports::of([ONE, TWO]);
    let [first, second] = [ONE, TWO].map(|server| ports.config(server, Security::LoopbackOnly));
    ports.release();
    let one = TcpTransport::bind(first).unwrap();
    one.send(TWO, Lane::Urgent, frame(1));
    one.send(TWO, Lane::Bulk, frame(2));
    wait_for_links(&one, TWO, |link| matches!(link.error, Some(LinkError::Connect(_)))).await;
    let two = TcpTransport::bind(second).unwrap();
    let mut arrived = [next(&two).await, next(&two).await];
    arrived.sort_unstable();
    assert_eq!(arrived, [(ONE, 1), (ONE, 2)]);
}

#[tokio::test]
async fn a_peer_that_restarts_at_once_on_its_port_is_reached_again() {
    let mut ports = Ports::of([ONE, TWO]);
    let [first, second] = [ONE, TWO].map(|server| ports.config(server, Security::LoopbackOnly));
    ports.release();
    let one = TcpTransport::bind(first).unwrap();
    let mut two = TcpTransport::bind(second.clone()).unwrap();
    for restart in 0..5 {
        wait_for_links(&one, TWO, |link| link.connected).await;
        one.send(TWO, Lane::Bulk, frame(restart));
        assert_eq!(next(&two).await, (ONE, restart));
        drop(two);
        two = TcpTransport::bind(second.clone()).unwrap();
        // The restarted server sends first. Its connection makes the other server connect again.
        two.send(ONE, Lane::Urgent, frame(restart));
        assert_eq!(next(&one).await, (TWO, restart));
        wait_for_links(&one, TWO, |link| link.connected).await;
    }
}

#[tokio::test]
async fn urgent_frames_pass_bulk_that_the_peer_does_not_read() {
    let ports = Ports::of([ONE, TWO, THREE]);
    let slow = fake_peer(&ports, TWO);
    let one = ports.start(ONE);
    let three = ports.start(THREE);
    let (mut urgent, _unread) = accept_both_lanes(&slow).await;

    // Fill the socket buffers and the send queue.
    let bulk = large_frame(1 << 20);
    while one.links().iter().all(|link| link.dropped == 0) {
        one.send(TWO, Lane::Bulk, bulk.clone());
        tokio::task::yield_now().await;
    }

    one.send(TWO, Lane::Urgent, frame(5));
    assert_eq!(read_frame(&mut urgent).await, 5);
    one.send(THREE, Lane::Bulk, frame(6));
    assert_eq!(next(&three).await, (ONE, 6));
    let waiting: usize = one.links().iter().map(|link| link.waiting_bytes).sum();
    assert!(waiting <= TcpLimits::default().bulk.bytes, "{waiting}");
}

#[tokio::test]
async fn slow_receiver_delays_the_sender_and_loses_nothing() {
    let ports = Ports::of([ONE, TWO]);
    let one = ports.start(ONE);
    let two = ports.start_with(with_queue_limit(ports.config(TWO, Security::LoopbackOnly), 2));
    for number in 0..500 {
        one.send(TWO, Lane::Bulk, frame(number));
    }
    wait_for_links(&one, TWO, |link| link.connected && link.waiting_frames == 0).await;
    for number in 0..500 {
        assert_eq!(next(&two).await, (ONE, number));
    }
}

#[tokio::test]
async fn a_full_urgent_lane_keeps_the_newest_and_a_full_bulk_lane_the_oldest() {
    let mut ports = Ports::of([ONE, TWO]);
    let [first, second] = [ONE, TWO].map(|server| ports.config(server, Security::LoopbackOnly));
    ports.release();
    let one = TcpTransport::bind(with_queue_limit(first, 3)).unwrap();
    for number in 0..10 {
        one.send(TWO, Lane::Urgent, frame(number));
        one.send(TWO, Lane::Bulk, frame(100 + number));
    }
    assert!(one.links().iter().all(|link| link.dropped == 7 && link.waiting_frames == 3), "{one:?}");
    let two = TcpTransport::bind(second).unwrap();
    let mut arrived = Vec::new();
    for _ in 0..6 {
        arrived.push(next(&two).await.1);
    }
    arrived.sort_unstable();
    assert_eq!(arrived, [7, 8, 9, 100, 101, 102]);
}

#[tokio::test]
async fn bulk_frames_for_an_unreachable_peer_are_dropped() {
    let mut ports = Ports::of([ONE, TWO]);
    let mut config = ports.config(ONE, Security::LoopbackOnly);
    ports.release();
    config.limits.idle_timeout = Duration::from_millis(50);
    config.limits.ping = Duration::from_millis(10);
    let one = TcpTransport::bind(config).unwrap();
    one.send(TWO, Lane::Urgent, frame(1));
    one.send(TWO, Lane::Bulk, frame(2));
    wait_for_links(&one, TWO, |link| link.waiting_frames == usize::from(link.lane == Lane::Urgent)).await;
    assert_eq!(one.links().iter().map(|link| link.dropped).collect::<Vec<_>>(), [0, 1]);
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn unreachable_peer_does_not_delay_others() {
    let ports = Ports::of([ONE, TWO]);
    // A listener with a full backlog does not answer new connections.
    let hole = tokio::net::TcpSocket::new_v4().unwrap();
    hole.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let hole = hole.listen(1).unwrap();
    let address = hole.local_addr().unwrap();
    let _filled = [TcpStream::connect(address).await, TcpStream::connect(address).await];

    let mut config = ports.config(ONE, Security::LoopbackOnly);
    config.limits.connect = Duration::from_millis(100);
    config.peers.insert(THREE, address.to_string());
    let one = ports.start_with(config);
    let two = ports.start(TWO);
    for number in 0..100 {
        one.send(THREE, Lane::Bulk, frame(number));
        one.send(TWO, Lane::Bulk, frame(number));
        assert_eq!(next(&two).await, (ONE, number));
    }
    wait_for_links(&one, THREE, |link| link.error == Some(LinkError::Timeout("connecting"))).await;
    one.send(TWO, Lane::Urgent, frame(5));
    assert_eq!(next(&two).await, (ONE, 5));
}

#[tokio::test]
async fn silent_connection_is_opened_again() {
    let ports = Ports::of([ONE, TWO]);
    let mut config = ports.config(ONE, Security::LoopbackOnly);
    config.limits.idle_timeout = Duration::from_millis(2);
    config.limits.ping = Duration::from_millis(1);
    let silent = fake_peer(&ports, TWO);
    let one = ports.start_with(config);
    let (lane, _first) = accept_lane(&silent).await;
    wait_for_links(&one, TWO, |link| link.lane != lane || link.error == Some(LinkError::Silent)).await;
    while accept_lane(&silent).await.0 != lane {}
}

#[tokio::test]
async fn idle_connection_sends_pings() {
    let ports = Ports::of([ONE, TWO]);
    let mut config = ports.config(ONE, Security::LoopbackOnly);
    config.limits.ping = Duration::from_millis(10);
    let listener = fake_peer(&ports, TWO);
    let _one = ports.start_with(config);
    let (mut urgent, mut bulk) = accept_both_lanes(&listener).await;
    for stream in [&mut urgent, &mut bulk] {
        let mut pings = [0; 12];
        stream.read_exact(&mut pings).await.unwrap();
        assert_eq!(&pings, b"QRT~QRT~QRT~");
    }
}

#[tokio::test]
async fn invalid_frames_and_frames_to_unknown_servers_are_dropped() {
    let ports = Ports::of([ONE, TWO]);
    let one = ports.start(ONE);
    let two = ports.start(TWO);
    let mut longer = frame(1).to_vec();
    longer.push(0);
    for bad in
        [Bytes::new(), Bytes::from_static(b"garbage that is no frame"), longer.into(), frame(1).slice(..12)]
    {
        one.send(TWO, Lane::Bulk, bad);
    }
    one.send(ONE, Lane::Bulk, frame(2));
    one.send(THREE, Lane::Bulk, frame(3));
    one.send(TWO, Lane::Bulk, frame(4));
    assert_eq!(next(&two).await, (ONE, 4));
    assert_eq!(one.links()[1].dropped, 4);
}

#[tokio::test]
async fn closed_transport_receives_and_queues_nothing() {
    let ports = Ports::of([ONE, TWO]);
    let one = Arc::new(ports.start(ONE));
    one.send(TWO, Lane::Urgent, frame(1));
    one.send(TWO, Lane::Bulk, frame(1));
    let waiting = tokio::spawn({
        let one = Arc::clone(&one);
        async move { one.recv().await }
    });
    tokio::task::yield_now().await;
    one.close();
    assert_eq!(waiting.await.unwrap(), None);
    assert_eq!(one.recv().await, None);
    one.send(TWO, Lane::Urgent, frame(1));
    one.send(TWO, Lane::Bulk, frame(1));
    assert_eq!(one.links(), []);
    // A closed transport opens no new connections either.
    one.set_peers(&BTreeMap::from([(TWO, ports.address(TWO).to_string())]));
    assert_eq!(one.links(), []);
}

#[tokio::test]
async fn stopped_peer_is_reported_after_its_last_frame() {
    let mut ports = Ports::of([ONE, TWO]);
    let [first, second] = [ONE, TWO].map(|server| ports.config(server, Security::LoopbackOnly));
    ports.release();
    let one = TcpTransport::bind(first).unwrap();
    let mut two = TcpTransport::bind(second.clone()).unwrap();
    for incarnation in 0..2 {
        wait_for_links(&one, TWO, |link| link.connected).await;
        two.send(ONE, Lane::Bulk, frame(incarnation));
        wait_for_links(&two, ONE, |link| link.connected && link.waiting_frames == 0).await;
        drop(two);
        assert_eq!(one.next_gone().await, TWO);
        assert_eq!(one.recv().now_or_never(), Some(Some((TWO, frame(incarnation)))));
        two = TcpTransport::bind(second.clone()).unwrap();
    }
    // A connected peer is not reported.
    wait_for_links(&one, TWO, |link| link.connected).await;
    assert_eq!(one.next_gone().now_or_never(), None);
}

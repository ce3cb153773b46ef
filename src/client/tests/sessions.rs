use std::assert_matches;
use std::future::{Future as _, IntoFuture as _};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures::FutureExt as _;

use super::super::{ClientError, ClientOptions, SessionState};
use super::world::{TIMEOUT, World, set, zxid};

use crate::node::Delivery;
use crate::peer::{Answer, CloseReason, Connected, Request};
use crate::transport::captured_log::CapturedLog;
use crate::types::{ClientId, ErrorCode, Password, SessionId};

fn options() -> ClientOptions {
    ClientOptions { session_timeout: TIMEOUT, ..ClientOptions::new([7; 32]) }
}

#[test]
fn session_resumes_at_the_next_server_with_the_last_seen_zxid() {
    let mut world = World::with(2, options());
    let mut states = world.client.states();
    let mut link = world.attach_to(0);
    let _read = world.issue(world.client.sync());
    let tag = link.requests()[0].0;
    link.zxid = 41;
    link.answer(tag, Answer::Done);
    world.run();
    link.close(CloseReason::NotServing);
    world.advance(Duration::from_millis(10));
    assert_eq!(world.client.state(), SessionState::Disconnected);

    let (request, mut link) = world.attempt(1).expect("the client tries the other server next");
    assert_eq!(request.resume, Some((SessionId::from_u64(0x77), Password::new([9; 16]))));
    assert_eq!(request.last_seen, zxid(41));
    link.connect(&request);
    world.run();
    assert_eq!(world.client.session_id(), Some(SessionId::from_u64(0x77)));
    let seen: Vec<_> = std::iter::from_fn(|| states.next().now_or_never().flatten()).collect();
    assert_eq!(seen, [SessionState::Connected, SessionState::Disconnected, SessionState::Connected]);
}

#[test]
fn server_that_refuses_the_connection_is_skipped() {
    let mut world = World::with(2, options());
    world.servers[0].down.store(true, Ordering::Relaxed);
    world.run();
    world.advance(Duration::from_millis(10));
    assert!(world.attempt(1).is_some());
}

#[test]
fn attempts_back_off_while_no_server_accepts() {
    let mut world = World::with(1, options());
    let mut attempts = 0;
    for _ in 0..1_000 {
        if let Some((_, mut link)) = world.attempt(0) {
            attempts += 1;
            link.close(CloseReason::NotServing);
        }
        world.advance(Duration::from_millis(10));
    }
    // At full backoff (`retry_max`), attempts are 250 to 500 ms apart, which gives 20 to 40 attempts in ten seconds. The
    // shorter delays at the start add a few more.
    assert!((20..=50).contains(&attempts), "{attempts} attempts");
}

#[test]
fn outage_is_logged_once() {
    let mut world = World::with(1, options());
    let mut link = world.attach();
    let log = CapturedLog::start();
    link.close(CloseReason::NotServing);
    for _ in 0..500 {
        if let Some((_, mut link)) = world.attempt(0) {
            link.close(CloseReason::NotServing);
        }
        world.advance(Duration::from_millis(10));
    }
    assert_eq!((world.client.state(), log.count()), (SessionState::Disconnected, 1));
}

#[test]
fn server_that_does_not_answer_the_connect_is_left() {
    let mut world = World::with(3, options());
    let (_, mut silent) = world.attempt(0).unwrap();
    world.advance(TIMEOUT / 3);
    assert!(silent.is_dropped());
    world.advance(Duration::from_millis(10));
    assert!(world.attempt(1).is_some());
}

#[test]
fn connect_timeout_doubles_after_all_servers_were_tried() {
    let mut world = World::with(3, options());
    for silent in 0..3 {
        let (_, mut link) = world.attempt(silent).expect("the client tries each server in turn");
        world.advance(TIMEOUT / 3);
        assert!(link.is_dropped());
        world.advance(Duration::from_millis(10));
    }
    let (request, mut slow) = world.attempt(0).expect("the client tries the first server again");
    world.advance(TIMEOUT / 2);
    assert!(!slow.is_dropped());
    slow.connect(&request);
    world.run();
    assert_eq!(world.client.state(), SessionState::Connected);
}

#[test]
fn silent_server_is_left_after_two_thirds_of_the_timeout() {
    let mut world = World::with(2, options());
    let mut link = world.attach_to(0);
    world.advance(TIMEOUT / 3);
    assert_eq!(link.requests().len(), 1);
    world.advance(TIMEOUT / 3);
    assert!(link.is_dropped());
    world.advance(Duration::from_millis(10));
    assert!(world.attempt(1).is_some());
}

#[test]
fn session_survives_an_outage_of_any_length() {
    let mut world = World::new();
    let mut link = world.attach();
    let write = world.issue(world.client.set("/a", "x"));
    world.servers[0].down.store(true, Ordering::Relaxed);
    link.close(CloseReason::NotServing);
    for _ in 0..100 {
        world.advance(TIMEOUT);
    }
    assert_eq!(world.client.state(), SessionState::Disconnected);
    world.servers[0].down.store(false, Ordering::Relaxed);
    world.advance(TIMEOUT / 9);
    let (request, mut link) = world.attempt(0).expect("the client must keep trying to connect");
    assert_eq!(request.resume.map(|(session, _)| session), Some(SessionId::from_u64(0x77)));
    link.connect(&request);
    world.run();
    let tag = link.requests()[0].0;
    link.answer(tag, set());
    world.run();
    assert_matches!(write.take(), Some(Ok(_)));
}

#[test]
fn close_during_an_outage_ends_after_four_thirds_of_the_timeout() {
    let mut world = World::new();
    let mut link = world.attach();
    world.servers[0].down.store(true, Ordering::Relaxed);
    link.close(CloseReason::NotServing);
    let client = world.client.clone();
    let close = world.issue(async move { client.close().await });
    world.advance(TIMEOUT * 4 / 3 - Duration::from_millis(1));
    assert!(close.is_open());
    world.advance(Duration::from_millis(1));
    assert_eq!(close.take(), Some(Ok(())));
}

/// Options of a client that ends its session by itself when it reaches no server.
fn expiring_locally() -> ClientOptions {
    ClientOptions { expire_locally: true, ..options() }
}

#[test]
fn unreachable_client_expires_locally_if_configured() {
    let mut world = World::with(1, expiring_locally());
    let mut states = world.client.states();
    let mut link = world.attach();
    let write = world.issue(world.client.set("/a", "x"));
    world.servers[0].down.store(true, Ordering::Relaxed);
    link.close(CloseReason::NotServing);
    world.advance(TIMEOUT * 4 / 3 - Duration::from_millis(1));
    assert!(write.is_open());
    assert_eq!(world.client.state(), SessionState::Disconnected);
    world.advance(Duration::from_millis(1));
    assert_eq!(write.take(), Some(Err(ClientError::SessionExpired)));
    assert_eq!(world.client.state(), SessionState::Expired);

    // No new session replaces the expired session, and later calls fail too.
    world.servers[0].down.store(false, Ordering::Relaxed);
    world.advance(TIMEOUT);
    assert!(world.attempt(0).is_none());
    assert_eq!(world.issue(world.client.get("/a")).take(), Some(Err(ClientError::SessionExpired)));
    let connected = world.client.clone();
    let connected = world.issue(async move { connected.connected().await });
    assert_eq!(connected.take(), Some(Err(ClientError::SessionExpired)));
    let all = world.issue(async move {
        let mut all = Vec::new();
        while let Some(state) = states.next().await {
            all.push(state);
        }
        all
    });
    assert_eq!(
        all.take(),
        Some(vec![SessionState::Connected, SessionState::Disconnected, SessionState::Expired])
    );
}

#[test]
fn scn_58_client_of_a_server_without_quorum_expires_locally_if_configured() {
    let mut world = World::with(1, expiring_locally());
    let mut link = world.attach();
    link.close(CloseReason::NotServing);
    let mut waited = Duration::ZERO;
    while world.client.state() != SessionState::Expired {
        assert!(
            waited < TIMEOUT * 4 / 3 + Duration::from_millis(10),
            "the client must expire even though its server keeps answering with refusals"
        );
        world.advance(Duration::from_millis(10));
        waited += Duration::from_millis(10);
        if let Some((_, mut link)) = world.attempt(0) {
            link.close(CloseReason::NotServing);
        }
    }
    assert!(waited >= TIMEOUT * 4 / 3);
}

#[test]
fn client_without_a_session_never_stops_trying() {
    let mut world = World::new();
    let write = world.issue(world.client.set("/a", "x"));
    world.servers[0].down.store(true, Ordering::Relaxed);
    for _ in 0..20 {
        world.advance(TIMEOUT);
    }
    world.servers[0].down.store(false, Ordering::Relaxed);
    world.advance(TIMEOUT);
    // Skip the connection attempts from before the server went down: the client has abandoned them.
    let mut link = loop {
        let (request, mut link) = world.attempt(0).expect("the client must keep trying to connect");
        if !link.is_dropped() {
            link.connect(&request);
            break link;
        }
    };
    world.run();
    let tag = link.requests()[0].0;
    link.answer(tag, set());
    world.run();
    assert!(write.take().unwrap().is_ok());
}

#[test]
fn expiry_by_the_quorum_fails_all_calls() {
    for by_reply in [false, true] {
        let mut world = World::new();
        let mut link = world.attach();
        let first = world.issue(world.client.set("/a", "x"));
        let second = world.issue(world.client.get("/a"));
        if by_reply {
            let tag = link.requests()[0].0;
            link.refuse(tag, ErrorCode::SessionExpired);
        } else {
            link.close(CloseReason::Expired);
        }
        world.run();
        assert_eq!(first.take(), Some(Err(ClientError::SessionExpired)));
        assert_eq!(second.take(), Some(Err(ClientError::SessionExpired)));
        assert_eq!(world.client.state(), SessionState::Expired);
    }
}

#[test]
fn session_outlasts_refusals_for_a_different_history_at_its_only_address() {
    let mut world = World::with(1, options());
    world.attach().close(CloseReason::NotServing);
    let call = world.issue(world.client.get("/a"));
    for _ in 0..3 {
        world.advance(TIMEOUT / 9);
        world.attempt(0).unwrap().1.close(CloseReason::OtherHistory);
        world.run();
        assert!(call.is_open() && world.client.state() == SessionState::Disconnected);
    }
}

/// Lets server 0 refuse the client because of its history, and server 1 because it is down, for about `duration`.
fn refuse_while_one_server_is_down(world: &mut World, duration: Duration) {
    for _ in 0..duration.as_millis() / 100 {
        for (server, reason) in [(1, CloseReason::NotServing), (0, CloseReason::OtherHistory)] {
            if let Some((_, mut link)) = world.attempt(server) {
                link.close(reason);
                world.run();
            }
        }
        world.advance(Duration::from_millis(100));
    }
}

#[test]
fn session_ends_after_a_restore_although_one_server_stays_down() {
    let mut world = World::with(2, options());
    world.attach().close(CloseReason::NotServing);
    let call = world.issue(world.client.get("/a"));
    refuse_while_one_server_is_down(&mut world, TIMEOUT);
    assert!(call.is_open(), "the server that is down may be the right one");
    refuse_while_one_server_is_down(&mut world, TIMEOUT / 3);
    assert_eq!(call.take(), Some(Err(ClientError::OtherHistory)));
    assert_eq!(world.client.state(), SessionState::Expired);
}

#[test]
fn different_session_is_never_accepted() {
    let mut world = World::new();
    let mut link = world.attach();
    link.close(CloseReason::NotServing);
    world.advance(TIMEOUT / 9);
    let (_, mut link) = world.attempt(0).unwrap();
    link.deliver(Delivery::Connected(Connected {
        client: ClientId::new(1),
        session: SessionId::from_u64(0x88),
        password: Password::new([1; 16]),
        timeout_millis: 9_000,
        resumed: false,
    }));
    world.run();
    assert_eq!(world.client.state(), SessionState::Expired);
    assert_eq!(world.client.session_id(), Some(SessionId::from_u64(0x77)));
}

#[test]
fn close_is_sent_after_earlier_calls_and_rejects_later_ones() {
    let mut world = World::new();
    let mut link = world.attach();
    let write = world.issue(world.client.set("/a", "x"));
    let client = world.client.clone();
    let close = world.issue(async move { client.close().await });
    let late = world.issue(world.client.set("/b", "x"));
    assert_eq!(late.take(), Some(Err(ClientError::Closed)));
    let requests = link.requests();
    assert_eq!(requests.len(), 2);
    assert_eq!(requests[1].1, Request::CloseSession);
    link.answer(requests[0].0, set());
    link.answer(requests[1].0, Answer::Done);
    world.run();
    assert!(write.take().unwrap().is_ok());
    assert_eq!(close.take(), Some(Ok(())));
    assert_eq!(world.client.state(), SessionState::Closed);
    assert!(link.is_dropped());
}

#[test]
fn close_reports_no_state_before_closed() {
    let mut world = World::new();
    let mut link = world.attach();
    let mut states = world.client.states();
    world.advance(Duration::from_millis(1));
    let client = world.client.clone();
    let _close = world.issue(async move { client.close().await });
    let tag = link.requests()[0].0;
    link.answer(tag, Answer::Done);
    world.run();
    assert_eq!(states.next().now_or_never(), Some(Some(SessionState::Closed)));
}

#[test]
fn close_succeeds_if_its_answer_was_lost_and_the_session_is_gone() {
    let mut world = World::new();
    let mut link = world.attach();
    let client = world.client.clone();
    let close = world.issue(async move { client.close().await });
    assert_eq!(link.requests().len(), 1);
    link.close(CloseReason::NotServing);
    world.advance(TIMEOUT / 9);
    let (_, mut link) = world.attempt(0).unwrap();
    link.close(CloseReason::Expired);
    world.run();
    assert_eq!(close.take(), Some(Ok(())));
    assert_eq!(world.client.state(), SessionState::Closed);
}

#[test]
fn dropping_the_last_handle_closes_the_session() {
    let mut world = World::new();
    let mut link = world.attach();
    let other = world.client.clone();
    let World { mut pool, client, .. } = world;
    drop(client);
    pool.run_until_stalled();
    assert!(link.requests().is_empty());
    drop(other);
    pool.run_until_stalled();
    assert_eq!(link.requests()[0].1, Request::CloseSession);
}

#[test]
fn pending_calls_are_executed_after_the_last_handle_is_dropped() {
    // One of the two calls waits for space in the window.
    let mut world = World::with(1, ClientOptions { window: 1, ..options() });
    let writes = ["/a", "/b"].map(|path| world.issue(world.client.set(path, "x")));
    let World { mut pool, client, servers, .. } = world;
    drop(client);
    pool.run_until_stalled();
    let (request, mut link) = servers[0].attempt().expect("the client still opens a session");
    link.connect(&request);
    pool.run_until_stalled();
    let mut requests = Vec::new();
    for write in writes {
        requests = link.requests();
        link.answer(requests[0].0, set());
        pool.run_until_stalled();
        assert_matches!(write.take(), Some(Ok(_)));
    }
    assert_eq!(requests[1].1, Request::CloseSession);
}

#[test]
fn abandoned_client_without_pending_calls_opens_no_session() {
    let mut world = World::new();
    assert!(world.client.set("/a", "x").into_future().now_or_never().is_none());
    world.run();
    let World { mut pool, client, servers, .. } = world;
    drop(client);
    pool.run_until_stalled();
    let mut link = servers[0].attempt().expect("the client had tried to connect").1;
    assert!(link.is_dropped());
}

#[test]
fn dropped_wait_for_a_connection_releases_its_waker() {
    struct Task;
    #[expect(clippy::manual_noop_waker, reason = "the test counts the references")]
    impl Wake for Task {
        fn wake(self: Arc<Self>) {}
    }
    let world = World::new();
    let task = Arc::new(Task);
    let waker = Waker::from(Arc::clone(&task));
    for _ in 0..3 {
        let mut connected = Box::pin(world.client.connected());
        assert!(connected.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    }
    drop(waker);
    assert_eq!(Arc::strong_count(&task), 1);
}

#[test]
fn client_without_a_session_closes_at_once() {
    let mut world = World::new();
    world.servers[0].down.store(true, Ordering::Relaxed);
    let client = world.client.clone();
    let close = world.issue(async move { client.close().await });
    assert_eq!(close.take(), Some(Ok(())));
}

#[test]
fn dropped_driver_fails_all_calls() {
    let mut world = World::new();
    let _link = world.attach();
    let client = world.client.clone();
    let World { pool, .. } = world;
    let mut other = futures::executor::LocalPool::new();
    let under_way = {
        use futures::task::LocalSpawnExt as _;
        let client = client.clone();
        let handle = other.spawner().spawn_local_with_handle(async move { client.get("/a").await }).unwrap();
        other.run_until_stalled();
        handle
    };
    drop(pool);
    assert_eq!(other.run_until(under_way).unwrap_err(), ClientError::Stopped);
    let late = other.run_until(async { client.get("/a").await });
    assert_eq!(late.unwrap_err(), ClientError::Stopped);
}

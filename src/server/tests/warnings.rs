//! Mistakes that the types cannot prevent are named in the log, and do not hang the thread.

use std::future::pending;
use std::pin::pin;

use futures::FutureExt as _;
use futures::future::select;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::own_thread::host;
use super::*;
use crate::LocalEnsemble;
use crate::node::{Clock, Sleep};
use crate::recipes::{
    Config, Lock, Mirror, MultiLock, Registration, RwLock, Semaphore, Shards, across_sessions,
};
use crate::service::ServiceHandle;
use crate::types::Now;

const SESSION_TIMEOUT: Duration = Duration::from_secs(60);

/// A client's clock that can jump ahead, which ends the lease and spares the session.
struct JumpingClock {
    real: Arc<dyn Clock>,
    ahead: Mutex<Duration>,
}

impl Clock for JumpingClock {
    fn now(&self) -> Now {
        let now = self.real.now();
        Now { time: now.time + *self.ahead.lock(), ..now }
    }

    fn sleep_until(&self, deadline: Time) -> Sleep {
        self.real.sleep_until(self.real.now().time + deadline.since(self.now().time))
    }
}

impl JumpingClock {
    fn end_lease(&self) {
        *self.ahead.lock() += SESSION_TIMEOUT;
    }
}

/// Returns a client whose driver logs on this thread.
async fn client_of(ensemble: &LocalEnsemble) -> (Client, Arc<JumpingClock>) {
    let clock = Arc::new(JumpingClock { real: ensemble.nodes()[0].clock(), ahead: Mutex::default() });
    let options = ClientOptions { session_timeout: SESSION_TIMEOUT, ..local_options() };
    let (client, driver) = Client::new(ensemble.nodes(), clock.clone(), options).unwrap();
    tokio::spawn(driver);
    client.connected().await.unwrap();
    (client, clock)
}

/// Polls `stuck` until the log has `count` lines with `text`. Fails if it completes first.
async fn assert_logged(log: &CapturedLog, count: usize, text: &str, stuck: impl Future) {
    let logged = async {
        while log.lines_with(text) < count {
            sleep(Duration::from_millis(10)).await;
        }
    };
    drop(tokio::time::timeout(SESSION_TIMEOUT, select(pin!(stuck), pin!(logged))).await);
    assert_eq!(log.lines_with(text), count, "{text}");
}

#[test]
fn request_behind_a_lost_guard_of_its_own_client_is_an_error() {
    const TEXT: &str = "drop the guard before you acquire again";
    let log = CapturedLog::start();
    let ensemble = LocalEnsemble::start(1).unwrap();
    host().block_on(async {
        let (client, clock) = client_of(&ensemble).await;
        let lock = Lock::new(&client, "/lock").unwrap();
        let shared = RwLock::new(&client, "/shared").unwrap();
        let several = MultiLock::new(&client, ["/a", "/b"]).unwrap();
        let [one, two] =
            [1, 2].map(|permits| Semaphore::new(&client, format!("/{permits}"), permits).unwrap());
        let guards = [lock.acquire().await, shared.read().await, one.acquire().await, two.acquire().await];
        let guards = guards.map(Result::unwrap);
        let all = several.acquire().await.unwrap();
        assert!(lock.try_acquire().await.is_err());
        client.delete(all.guards()[1].path()).await.unwrap();
        all.lost().await;
        clock.end_lease();
        futures::future::join_all(guards.iter().map(|guard| guard.lost())).await;

        drop((shared.read().await.unwrap(), two.acquire().await.unwrap()));
        assert_eq!(log.warnings("its lease has run out"), 1);
        assert_eq!(log.lines_with(TEXT), 0, "no request has waited behind a lost guard");
        assert_logged(&log, 1, TEXT, lock.acquire()).await;
        assert_logged(&log, 2, TEXT, shared.try_write()).await;
        assert_logged(&log, 3, TEXT, one.acquire()).await;
        assert_logged(&log, 4, TEXT, several.acquire()).await;
        drop(guards);
        drop(lock.acquire().await.unwrap());
        assert_eq!(log.lines_with(TEXT), 4);
    });
}

#[test]
fn copies_that_are_used_after_an_expiry_warn_once_but_not_after_a_close() {
    let log = CapturedLog::start();
    let ensemble = LocalEnsemble::start(1).unwrap();
    host().block_on(async {
        for (expires, warnings) in [(false, 0), (true, 1)] {
            let (client, _) = client_of(&ensemble).await;
            let _unused = Config::follow(&client, "/unused", 1).await.unwrap();
            let config = Config::follow(&client, "/config", 1).await.unwrap();
            let (mirror, _changes) = Mirror::of_node(&client, "/mirror").await.unwrap();
            let router = Shards::new(&client, "/shards", 1).unwrap().router().await.unwrap();
            if expires { ensemble.expire_session(&client).await } else { client.close().await }.unwrap();
            client.session_lost().await;
            for _ in 0..2 {
                assert_eq!((*config.get(), router.owner(0), mirror.nodes().len()), (1, None, 0));
            }
            for recipe in ["Config", "Router", "Mirror"] {
                assert_eq!(log.warnings(&format!("`{recipe}` is still in use")), warnings, "{recipe}");
            }
        }
    });
}

#[test]
fn open_that_returns_an_expired_client_is_reported_once_and_called_until_it_has_a_new_one() {
    const TEXT: &str = "`open` must create a new client";
    let log = CapturedLog::start();
    let ensemble = Arc::new(LocalEnsemble::start(1).unwrap());
    host().block_on(async {
        let (expired, _) = client_of(&ensemble).await;
        ensemble.expire_session(&expired).await.unwrap();
        expired.session_lost().await;
        let open = || {
            let ensemble = Arc::clone(&ensemble);
            let mut stale = vec![expired.clone(); 3];
            move || ready(stale.pop().map_or_else(|| ensemble.client(), Ok))
        };
        across_sessions(open(), |client| client.sync()).await.unwrap().unwrap();
        assert_eq!(log.warnings(TEXT), 1);
        let (registration, driver) = Registration::new(open(), "/a", "").unwrap();
        tokio::spawn(driver);
        registration.registered().await.unwrap();
        assert_eq!(log.warnings(TEXT), 2);
    });
}

#[test]
fn service_and_registration_log_the_error_that_ends_them() {
    let log = CapturedLog::start();
    let dir = Dir::new("logs-its-end");
    host().block_on(async {
        let service = ServiceHandle::<()>::new();
        let fails = |_| ready(Err("the database is down".into()));
        service.run(alone(&dir.0, &free_address()), pending(), fails).await.unwrap_err();
        assert_eq!(log.lines_with("the service has stopped because of an error"), 1);
        let (_registration, driver) = Registration::new(move || ready(service.client()), "/a", "").unwrap();
        driver.await.unwrap_err();
        assert_eq!(log.warnings("a registration has ended"), 1);
    });
}

#[test]
fn loops_around_a_stopped_node_yield() {
    let ensemble = LocalEnsemble::start(1).unwrap();
    let node = ensemble.nodes()[0].clone();
    let mut events = node.events();
    futures::executor::block_on(async {
        node.stop().await;
        while events.next().await.is_some() {}
    });
    assert!((0..64).any(|_| node.status().now_or_never().is_none()));
    assert!((0..64).any(|_| events.next().now_or_never().is_none()));
}

#[test]
fn replica_that_a_serving_leader_cannot_reach_names_its_own_address() {
    let log = CapturedLog::start();
    let dir = Dir::new("blocked-port");
    let [leader, open] = [(); 2].map(|()| free_address());
    // This port accepts connections, but never responds.
    let port = TcpListener::bind("127.0.0.1:0").unwrap();
    let blocked = port.local_addr().unwrap().to_string();
    host().block_on(async {
        let _leader = alone(&dir.0.join("1"), &leader).start().await.unwrap();
        let builder = alone(&dir.0.join("2"), &leader).address(&blocked).listen(open.parse().unwrap());
        let _replica = builder.own_thread(false).start().await.unwrap();
        assert_logged(&log, 1, &format!("reach this replica at its `address` {blocked}"), pending::<()>())
            .await;
    });
}

//! The standard library's clocks follow the world, and only on its thread.

use std::sync::{Arc, Condvar, mpsc};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use quorate::service::BoxError;
use quorate_sim::{World, WorldConfig, check_with};

use super::{millis, simulate_alone};

const MINUTE: Duration = Duration::from_secs(60);

fn unix_millis(time: SystemTime) -> i64 {
    time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

#[test]
fn instant_and_system_time_advance_with_the_world() {
    simulate_alone(0..1, async |world: World| {
        let (instant, wall) = (Instant::now(), SystemTime::now());
        assert_eq!(chrono::Utc::now().to_rfc3339(), "2026-01-01T00:00:00+00:00");
        world.sleep(MINUTE).await;
        assert_eq!((instant.elapsed(), wall.elapsed().unwrap()), (MINUTE, MINUTE));
    });
}

#[test]
fn deadline_of_std_works_with_the_timers_of_tokio() {
    simulate_alone(0..1, async |world: World| {
        world.sleep(millis(1_234)).await;
        let host = world.host("app", async |_| {
            let deadline = Instant::now() + millis(5_000);
            tokio::time::sleep_until(deadline.into()).await;
            assert!((deadline..deadline + millis(5)).contains(&Instant::now()));
            Ok::<_, BoxError>(())
        });
        host.exited().await;
    });
}

#[test]
fn each_host_reads_its_own_wall_clock() {
    simulate_alone(0..1, async |world: World| {
        let origin = unix_millis(SystemTime::now());
        let seen = Arc::<Mutex<Vec<i64>>>::default();
        for (name, skew) in [("behind", -200), ("exact", 0), ("ahead", 60_000)] {
            let seen = Arc::clone(&seen);
            let host = world.host(name, move |_| {
                seen.lock().push(unix_millis(SystemTime::now()) - origin);
                async { Ok::<_, BoxError>(()) }
            });
            host.clock().jump_wall(skew);
        }
        world.sleep(millis(10)).await;
        seen.lock().sort_unstable();
        assert_eq!(*seen.lock(), [-200, 0, 60_000]);
        assert_eq!(unix_millis(SystemTime::now()) - origin, 10);
    });
}

#[test]
fn code_that_waits_for_the_clock_ends() {
    simulate_alone(0..1, async |world: World| {
        let began = Instant::now();
        while began.elapsed() < millis(20) {
            thread::sleep(millis(5));
        }
        assert!(parking_lot::Condvar::new().wait_for(&mut Mutex::new(()).lock(), millis(20)).timed_out());
        while began.elapsed() < millis(100) {}
        let (_sender, receiver) = mpsc::channel::<()>();
        assert!(receiver.recv_timeout(millis(50)).is_err());
        let lock = std::sync::Mutex::new(());
        assert!(
            Condvar::new()
                .wait_timeout_while(lock.lock().unwrap(), millis(50), |()| true)
                .unwrap()
                .1
                .timed_out()
        );

        // The time that those waits took is not subtracted from later ones.
        let began = Instant::now();
        world.sleep(millis(10)).await;
        assert_eq!(began.elapsed(), millis(10));
    });
}

#[test]
fn neither_computing_nor_a_few_real_waits_move_the_clock() {
    simulate_alone(0..1, async |_: World| {
        let began = Instant::now();
        for turn in 0..50 {
            std::hint::black_box((0..100_000_u64).map(std::hint::black_box).sum::<u64>());
            if turn < 3 {
                thread::sleep(millis(2));
            }
            assert_eq!(began.elapsed(), Duration::ZERO);
        }
    });
}

#[test]
fn many_readings_do_not_move_the_clock() {
    simulate_alone(0..1, async |_: World| {
        let began = Instant::now();
        assert_eq!((0..500_000).map(|_| began.elapsed()).max(), Some(Duration::ZERO));
    });
}

#[test]
fn other_threads_keep_real_clocks() {
    let (instant, wall) = (Instant::now(), SystemTime::now());
    let assert_real = || {
        assert!(Instant::now() > instant && SystemTime::now() > wall);
        let before = Instant::now();
        thread::sleep(millis(2));
        assert!(before.elapsed() >= millis(2));
    };
    simulate_alone(0..2, async |_: World| {
        assert_ne!(Instant::now().cmp(&instant), std::cmp::Ordering::Greater);
        thread::scope(|scope| scope.spawn(assert_real).join().unwrap());
    });
    assert_real();
}

#[test]
fn check_keeps_real_clocks() {
    check_with(0..1, &WorldConfig::without_servers(), async |world: World| {
        let began = Instant::now();
        world.sleep(9 * MINUTE).await;
        assert!(began.elapsed() < 9 * MINUTE);
    });
}

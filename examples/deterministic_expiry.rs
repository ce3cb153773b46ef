//! A session that expires exactly when the test wants, without waiting:
//! `cargo run --features sim --example deterministic_expiry`.
//!
//! `Process::expire_session` completes at the moment when the quorum has committed the end of the session: not a microsecond
//! earlier, and before any client is notified. A test can check the state at this moment, and then follow the consequences step
//! by step.

use std::time::Duration;

use quorate::Time;
use quorate::client::{ClientError, SessionState};
use quorate_sim::{Failure, World};

/// Expires the session of a lock holder. Returns the time at which the session ended.
async fn loses_its_lock(world: &World) -> Time {
    let holder = world.process();
    let client = holder.client();
    client.create("/lock", "held").ephemeral().await.expect("the lock is free");
    let waiting = world.client();
    let lock = waiting.exists("/lock").watch().await.expect("the quorum answers");
    println!("{} the lock is held and watched", world.now());

    // The holder goes silent without warning, so the leader must detect the silence and expire the session.
    let cut = world.now();
    let ended = holder.expire_session().await;
    let expired = world.now();
    let end = ended[&client.session_id().expect("the holder had a session")];
    println!("{expired} the holder's session has ended, at zxid {end}");
    let silent = expired.since(cut);
    assert!(silent > Duration::from_secs(9) && silent < Duration::from_secs(12), "{silent:?}");

    // At this moment, the end of the session is the last committed transaction. Linearizable reads show that the lock is gone.
    // The holder cannot know that yet. This is where faulty code continues to work without its lock.
    assert_eq!(world.counters().last_committed, end);
    assert_eq!(client.state(), SessionState::Disconnected);
    let seen = waiting.exists("/lock").linearizable().await.expect("the quorum answers");
    assert_eq!(seen, None);

    // The watcher is notified of exactly this change.
    let event = lock.watch.await.expect("the waiting client still has its session");
    println!("{} {:?} of {}", world.now(), event.kind, event.path);
    assert_eq!(event.zxid, end);

    // The holder learns that its session has expired as soon as it reaches a server again.
    holder.reconnect();
    assert_eq!(client.sync().await, Err(ClientError::SessionExpired));
    assert_eq!(client.state(), SessionState::Expired);
    println!("{} the holder learns that its session has expired", world.now());
    expired
}

fn main() -> Result<(), Failure> {
    let run = || {
        let world = World::new(42);
        let expired = world.run(loses_its_lock(&world))?;
        let skipped = world.counters().executor.virtual_time;
        println!("{skipped:?} of virtual time were skipped; trace hash {:016x}\n", world.trace_hash());
        world.end();
        Ok((expired, world.trace_hash()))
    };
    assert_eq!(run()?, run()?, "the same seed must give the same expiry time and trace");
    Ok(())
}

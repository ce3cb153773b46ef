use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::sync::mpsc;
use zookeeper_client::{Acls, Client, CreateMode, Error, EventType, LockOptions, LockPrefix, SessionState};

use super::{connect, open, persistent};
use crate::ensemble::{Ensemble, SERVERS, SESSION};
use crate::outcome::{Failure, Outcome, hold, same, until, within};

/// The number of clients that contend for the lock.
const CONTENDERS: usize = 6;
/// How many times each client takes the lock.
const ROUNDS: u32 = 3;

pub async fn sessions(ensemble: &Ensemble) -> Outcome {
    let watching = connect(&ensemble.host(2)).await?;
    watching.mkdir("/client/sessions", &persistent()).await?;

    let closing = connect(&ensemble.host(0)).await?;
    same!(closing.session_timeout(), SESSION, "the session timeout");
    closing.sync("/").await?;
    closing.create("/client/sessions/e", b"", &open(CreateMode::Ephemeral)).await?;
    watching.sync("/").await?;
    let (stat, gone) = watching.check_and_watch_stat("/client/sessions/e").await?;
    same!(stat.map(|stat| stat.ephemeral_owner), Some(closing.session_id().0), "the owner");
    drop(closing);
    let event = within("the ephemeral is deleted with its session", gone.changed()).await?;
    same!(event.event_type, EventType::NodeDeleted, "the watch event");

    // A session continues on another server, with its ephemerals, and ends when it is closed there.
    let detached = Client::connector().with_session_timeout(SESSION).with_detached();
    let detached = detached.connect(&ensemble.host(0)).await?;
    let (stat, _) = detached.create("/client/sessions/d", b"", &open(CreateMode::Ephemeral)).await?;
    let session = detached.into_session();
    let id = session.id();
    let resumed = Client::connector().with_session_timeout(SESSION).with_session(session.clone());
    let resumed = resumed.connect(&ensemble.host(1)).await?;
    same!(resumed.session_id(), id, "the session id");
    resumed.sync("/").await?;
    same!(resumed.check_stat("/client/sessions/d").await?, Some(stat), "the ephemeral");
    let mut states = resumed.state_watcher();
    same!(states.state(), SessionState::SyncConnected, "the state of the resumed session");
    drop(resumed);
    let state = within("the session is closed", async {
        loop {
            let state = states.changed().await;
            if state.is_terminated() {
                return state;
            }
        }
    });
    same!(state.await?, SessionState::Closed, "the final state of the session");
    until("the session's ephemeral node is deleted", async || {
        Ok(watching.check_stat("/client/sessions/d").await?.is_none().then_some(()))
    })
    .await?;
    let late = Client::connector().with_session(session).connect(&ensemble.host(2)).await;
    same!(late.err(), Some(Error::SessionExpired), "resuming a closed session");
    Ok(())
}

pub async fn locks(ensemble: &Ensemble) -> Outcome {
    let setup = connect(&ensemble.hosts(0)).await?;
    setup.mkdir("/client/recipes", &persistent()).await?;
    setup.create("/client/recipes/count", b"0", &persistent()).await?;
    exclusion(ensemble).await?;
    setup.sync("/").await?;
    let (count, stat) = setup.get_data("/client/recipes/count").await?;
    let wanted = CONTENDERS as u32 * ROUNDS;
    same!(String::from_utf8(count)?, wanted.to_string(), "the counter that the lock protects");
    same!(stat.version, wanted as i32, "the counter's version");
    election(ensemble, &setup).await
}

/// Each client reads a number, adds one and writes it, without checking versions. So the sum is correct only
/// if the lock works.
async fn exclusion(ensemble: &Ensemble) -> Outcome {
    let inside = Arc::new(AtomicU32::new(0));
    let mut running = Vec::new();
    for n in 0..CONTENDERS {
        let client = connect(&ensemble.host(n % SERVERS)).await?;
        let inside = inside.clone();
        running.push(tokio::spawn(async move {
            for _ in 0..ROUNDS {
                let prefix = LockPrefix::new_curator("/client/recipes/lock", "lock-")?;
                let options = LockOptions::new(Acls::anyone_all()).with_ancestor_options(persistent())?;
                let lock = client.lock(prefix, b"", options).await?;
                let others = inside.fetch_add(1, Ordering::SeqCst);
                hold!(others == 0, "{others} other clients hold the lock");
                client.sync("/").await?;
                let (count, _) = client.get_data("/client/recipes/count").await?;
                let count: u32 = String::from_utf8(count)?.parse()?;
                let count = (count + 1).to_string();
                lock.set_data("/client/recipes/count", count.as_bytes(), None).await?;
                inside.fetch_sub(1, Ordering::SeqCst);
            }
            Ok::<_, Failure>(())
        }));
    }
    for each in running {
        within("all clients have held the lock", each).await???;
    }
    Ok(())
}

/// Checks that one client leads, and that the next one in the queue leads when the leader releases the lock.
async fn election(ensemble: &Ensemble, setup: &Client) -> Outcome {
    setup.create("/client/recipes/election", b"", &persistent()).await?;
    let prefix = || LockPrefix::new_shared("/client/recipes/election/n-");
    let (sender, mut leaders) = mpsc::unbounded_channel();
    for n in 0..SERVERS {
        let client = connect(&ensemble.hosts(n)).await?;
        let prefix = prefix()?;
        let sender = sender.clone();
        tokio::spawn(async move {
            let leads = client.lock(prefix, b"", Acls::anyone_all()).await.map(|lock| lock.into_owned());
            // The message contains the client, so that the session continues until the receiver drops the
            // client.
            sender.send((n, leads, client))
        });
        until("the client is a candidate", async || {
            let candidates = setup.list_children("/client/recipes/election").await?.len();
            Ok((candidates == n + 1).then_some(()))
        })
        .await?;
    }
    for n in 0..SERVERS {
        let (leader, leads, client) =
            within("a candidate leads", leaders.recv()).await?.ok_or("no one leads")?;
        let lock = leads?;
        same!(leader, n, "the index of the leader");
        hold!(leaders.try_recv().is_err(), "two candidates lead at once");
        hold!(lock.lock_path().ends_with(&format!("n-{n:010}")), "the leader's node: {}", lock.lock_path());
        drop((lock, client));
    }
    Ok(())
}

//! Work that outlives its sessions.

use std::cell::RefCell;
use std::future::pending;

use futures::future::join;

use quorate::client::{Client, ClientError, SessionState};
use quorate::recipes::across_sessions;
use quorate::{ErrorCode, SessionId};
use quorate_sim::World;

use super::support::{FEW_SEEDS, TIMEOUT, check, open};

#[test]
fn work_starts_again_after_an_expiry_whether_or_not_it_notices() {
    check(FEW_SEEDS, async |world: World| {
        let (process, sessions) = (world.process(), RefCell::new(Vec::<SessionId>::new()));
        let work = async |client: Client| {
            let session = client.connected().await?;
            sessions.borrow_mut().push(session);
            let run = sessions.borrow().len();
            match run {
                1 => pending().await,
                2 => client.exists("/never").watch().await?.watch.await.map(|_| client.clone()),
                _ => Ok(client),
            }
        };
        let expire_twice = async {
            for run in 1..=2 {
                while sessions.borrow().len() < run {
                    world.sleep(TIMEOUT / 10).await;
                }
                process.expire_session().await;
                process.reconnect();
            }
        };
        let last = join(across_sessions(open(&process), &work), expire_twice).await.0.unwrap().unwrap();
        assert!(sessions.borrow().len() == 3 && sessions.borrow().is_sorted_by(|one, next| one < next));
        assert_eq!(last.state(), SessionState::Closed);
    });
}

#[test]
fn other_error_ends_the_work() {
    check(FEW_SEEDS, async |world: World| {
        let work = async |client: Client| client.get("/missing").await;
        let ended = across_sessions(open(&world.process()), work).await;
        assert_eq!(ended, Ok(Err(ClientError::from(ErrorCode::NoNode))));
    });
}

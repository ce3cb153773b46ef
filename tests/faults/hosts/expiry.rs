//! What a process keeps when its sessions expire.

use std::assert_matches;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::oneshot;
use quorate::client::ClientError;
use quorate::peer::EnsembleProblem;
use quorate::recipes::{Config, across_sessions};
use quorate::remote::{ClientBuilder, ConnectError};
use quorate::service::BoxError;
use quorate::{Client, Server};
use quorate_sim::World;
use tokio::sync::Mutex;

use super::support::{Replica, check, seconds};

/// Returns the replica's server, which continues to run.
async fn server_of(replica: &Replica) -> Arc<Server> {
    let (sender, server) = oneshot::channel();
    let lend = replica.take(|server| async {
        let server = Arc::new(server);
        sender.send(Arc::clone(&server)).unwrap();
        pending::<(Option<Server>, ())>().await
    });
    assert!(lend.now_or_never().is_none());
    server.await.unwrap()
}

#[test]
fn shared_client_replaces_an_expired_session_and_repeats_no_write() {
    check(0..2, async |world: World| {
        let [replica, _second, _third] = Replica::three(&world);
        let server = server_of(&replica).await;
        let old = server.shared_client().await.unwrap();
        assert_eq!(server.shared_client().now_or_never().unwrap().unwrap().session_id(), old.session_id());
        world.sleep(seconds(2)).await;

        replica.host.isolate();
        let mut cut_off = old.put("/old", "");
        assert_eq!(world.timeout(seconds(15), &mut cut_off).await, None);
        replica.host.rejoin();
        let (new, same) = futures::try_join!(server.shared_client(), server.shared_client()).unwrap();
        new.put("/new", "").await.unwrap();
        assert_eq!(new.session_id(), same.session_id());
        assert_eq!(cut_off.await, Err(ClientError::SessionExpired));
        assert_eq!(new.exists("/old").await, Ok(None));

        new.close().await.unwrap();
        server.shared_client().await.unwrap().get("/new").await.unwrap();
        server.node().shutdown();
        world.sleep(seconds(2)).await;
        assert_eq!(server.shared_client().await.unwrap_err(), ClientError::ServersStopped);
    });
}

/// The guide's client for a remote worker.
struct Quorum {
    builder: ClientBuilder,
    client: Mutex<Client>,
}

impl Quorum {
    async fn client(&self) -> Result<Client, ConnectError> {
        let mut client = self.client.lock().await;
        if client.connected().await.is_err() {
            *client = self.builder.clone().await?;
        }
        Ok(client.clone())
    }
}

#[test]
fn remote_worker_replaces_an_expired_session() {
    check(0..1, async |world: World| {
        let store = Replica::with(&world, "one.app", |builder| builder.voters(1));
        let admin = store.client().await;
        let first_write = admin.exists("/key").watch().await.unwrap().watch;
        let worker = world.host("worker", async |_| {
            let builder = Client::builder("app:7100").secret([7; 32]);
            let old = builder.clone().await?;
            let quorum = Quorum { builder, client: Mutex::new(old.clone()) };
            tokio::spawn(quorum.client().await?.put("/key", "old"));
            old.session_lost().await;
            quorum.client().await?.put("/key", "new").await?;
            assert_eq!(old.sync().await, Err(ClientError::SessionExpired));
            Ok::<_, BoxError>(())
        });
        first_write.await.unwrap();
        worker.isolate();
        world.sleep(seconds(15)).await;
        worker.rejoin();
        worker.exited().await;
        assert_eq!(admin.get("/key").await.unwrap().bytes(), "new");
    });
}

#[test]
fn worker_gets_a_session_although_it_is_paused_while_it_connects() {
    for steps in 0..12 {
        quorate_sim::check(0..1, async |world: World| {
            let observer = world.client();
            let first_write = observer.exists("/alive").watch().await.unwrap().watch;
            let worker = world.host("worker", async |_| {
                let work = |client: Client| client.put("/alive", "").into_future();
                across_sessions(|| Client::connect("quorum:2181"), work).await??;
                Ok::<_, BoxError>(())
            });
            world.sleep(Duration::from_micros(300) * steps).await;
            worker.pause();
            world.sleep(seconds(15)).await;
            worker.resume();
            assert_matches!(world.timeout(seconds(5), first_write).await, Some(Ok(_)));
        });
    }
}

#[test]
fn last_good_configuration_outlasts_an_expiry_and_a_deletion_is_a_problem() {
    check(0..1, async |world: World| {
        let [replica, _second, _third] = Replica::three(&world);
        let node = replica.node().await;
        let reports_deletion = async || {
            world.sleep(seconds(1)).await;
            node.problems()
                .await
                .unwrap()
                .iter()
                .any(|it| matches!(it, EnsembleProblem::DeletedConfig { .. }))
        };
        let follow = async |client: &Client, path| Config::follow(client, path, 1).await.unwrap();
        let old = replica.client().await;
        let _configs = (follow(&old, "/typo").await, follow(&old, "/deleted").await);
        assert!(!reports_deletion().await);
        old.multi().put("/typo", "2").put("/deleted", "3").await.unwrap();
        assert!(!reports_deletion().await);
        old.put("/typo", "two").await.unwrap();
        old.delete("/deleted").await.unwrap();
        assert!(reports_deletion().await);

        replica.host.isolate();
        world.sleep(seconds(15)).await;
        replica.host.rejoin();
        assert_eq!(old.connected().await, Err(ClientError::SessionExpired));
        let new = replica.client().await;
        let (typo, deleted) = (follow(&new, "/typo").await, follow(&new, "/deleted").await);
        assert_eq!((*typo.get(), *deleted.get()), (2, 3));
        assert!(reports_deletion().await);
        new.put("/deleted", "4").await.unwrap();
        assert!(!reports_deletion().await);

        drop(typo);
        world.sleep(seconds(1)).await;
        assert_eq!(*Config::open_or_initial(&new, "/typo", 1).await.unwrap().0.get(), 1);
    });
}

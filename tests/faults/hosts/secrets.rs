//! Workers and tools at the port of the replicas, and a change of the secret.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use quorate::hooks::Operator;
use quorate::peer::MemberChange;
use quorate::remote::{ConnectError, worker_secret};
use quorate::service::BoxError;
use quorate::{Client, ErrorCode, Server, ServerBuilder, ServerId};
use quorate_sim::{Host, World};
use tokio::time::{sleep, timeout};

use super::support::{check, seconds};

const OLD: [u8; 32] = [1; 32];
const NEW: [u8; 32] = [2; 32];

/// The settings before a change of the secret, and after each of its rollouts.
const STAGES: [fn(ServerBuilder) -> ServerBuilder; 4] = [
    |builder| builder.secret(OLD),
    |builder| builder.secret(OLD).other_secret(NEW),
    |builder| builder.secret(NEW).other_secret(OLD),
    |builder| builder.secret(NEW),
];

/// Starts three replicas. Each start uses the current stage.
async fn three(world: &World, stage: &Arc<AtomicUsize>) -> [Host; 3] {
    let hosts = [0, 1, 2].map(|number| {
        let stage = Arc::clone(stage);
        world.host(&format!("app-{number}.app"), move |_| {
            let builder =
                Server::builder("data").address(format!("app-{number}.app:7100")).seeds(["app:7100"]);
            let builder = STAGES[stage.load(Relaxed)](builder).zone(format!("zone-{number}"));
            async move { Err::<(), BoxError>(builder.start().await?.stopped().await.into()) }
        })
    });
    world.sleep(seconds(3)).await;
    hosts
}

async fn on_host<F>(world: &World, test: fn() -> F)
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    world.host("visitor", move |_| test()).exited().await;
}

#[test]
fn worker_can_write_but_cannot_change_the_members_or_save_a_backup() {
    check(0..1, async |world: World| {
        let _hosts = three(&world, &Arc::default()).await;
        on_host(&world, || async {
            let builder = Client::builder("app:7100").secret(worker_secret(OLD)?);
            let worker = builder.clone().await?;
            worker.put("/job", "").await?;
            let removal = worker.change_members(MemberChange::remove([ServerId::new(3)])).await;
            assert!(removal.unwrap_err().is(ErrorCode::NoAuth));
            assert!(worker.put("/zookeeper/replicas", "").await.unwrap_err().is(ErrorCode::NoAuth));
            assert!(worker.delete("/zookeeper/replicas").await.unwrap_err().is(ErrorCode::NoAuth));
            assert!(Operator::new(builder).backup().await.map(drop).unwrap_err().contains("not a worker's"));

            let replica = Server::builder("data").address("visitor:7100").seeds(["app:7100"]);
            let refusal = replica.secret(worker_secret(OLD)?).start().await.unwrap_err();
            assert!(refusal.to_string().contains("a worker's secret"), "{refusal}");
            Ok(())
        })
        .await;
    });
}

#[test]
fn client_without_the_secret_gets_a_clear_error() {
    check(0..1, async |world: World| {
        let _hosts = three(&world, &Arc::default()).await;
        on_host(&world, || async {
            let wrong = Client::builder("app:7100").secret(worker_secret(NEW)?).await;
            assert_matches!(wrong, Err(ConnectError::OtherSecret { .. }));
            assert!(Client::connect("app:7100").await.unwrap_err().to_string().contains("or a secret"));
            let short = Client::builder("app:7100").secret("short").await;
            assert_matches!(short, Err(ConnectError::InvalidSecret(_)));
            Ok(())
        })
        .await;
    });
}

#[test]
fn tool_sees_zones_and_a_member_that_is_down() {
    check(0..1, async |world: World| {
        let hosts = three(&world, &Arc::default()).await;
        hosts[2].power_loss();
        world.sleep(seconds(5)).await;
        on_host(&world, || async {
            let members = Operator::new(Client::builder("app-0.app:7100").secret(OLD)).members().await?;
            let zones: Vec<_> = members.iter().map(|it| it.state.as_ref().ok()?.zone.as_deref()).collect();
            assert_eq!(zones, [Some("zone-0"), Some("zone-1"), None]);
            Ok(())
        })
        .await;
    });
}

#[test]
fn secret_changes_in_three_rollouts_and_no_write_fails() {
    check(0..1, async |world: World| {
        let (stage, writes) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicU64::new(0)));
        let hosts = three(&world, &stage).await;
        let worker = |name: &str, secret: [u8; 32]| {
            let writes = Arc::clone(&writes);
            world.host(name, move |_| write(secret, Arc::clone(&writes)))
        };
        let mut workers = vec![worker("old-worker", OLD)];
        for next in 1..STAGES.len() {
            stage.store(next, Relaxed);
            for host in &hosts {
                let before = writes.load(Relaxed);
                host.restart();
                world.sleep(seconds(2)).await;
                assert!(writes.load(Relaxed) > before);
            }
            match next {
                1 => workers.push(worker("new-worker", NEW)),
                2 => workers[0].crash(),
                _ => {}
            }
        }
        on_host(&world, || async {
            let old = Client::builder("app:7100").secret(worker_secret(OLD)?).await;
            assert_matches!(old, Err(ConnectError::OtherSecret { .. }));
            Ok(())
        })
        .await;
    });
}

/// Writes until the host ends. An error, or a write that takes two seconds, fails the world.
async fn write(secret: [u8; 32], writes: Arc<AtomicU64>) -> Result<(), BoxError> {
    let client = Client::builder("app:7100").secret(worker_secret(secret)?).await?;
    loop {
        timeout(seconds(2), client.put("/job", "").into_future()).await??;
        writes.fetch_add(1, Relaxed);
        sleep(Duration::from_millis(20)).await;
    }
}

//! One process: a quorate server, a candidate for the controller, and a broker that leads or follows.

use std::future::{pending, ready};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate::recipes::{Group, Leadership};
use quorate::service::{BoxError, ServiceHandle, SessionScope, shutdown_signal};
use quorate::{Client, ServerBuilder};
use tokio::sync::Mutex;

use crate::log::Log;
use crate::partition::{BROKERS, Broker, PARTITION, Partition};
use crate::{controller, follower, leader};

/// How long it takes to replace a leader that has crashed.
const SESSION_TIMEOUT: Duration = Duration::from_secs(3);

/// Runs until SIGTERM. `log_dir` must be inside the server's directory, so that both are lost together. Clients and followers reach this
/// broker at `address`.
pub async fn run(builder: ServerBuilder, log_dir: &Path, address: String) -> Result<(), BoxError> {
    let log = Arc::new(Mutex::new(Log::open(log_dir).await?));
    let service = ServiceHandle::new().with_drain(Duration::ZERO, Duration::ZERO);
    let set_up = |session: SessionScope| {
        let own = service.node().map(|node| Broker { id: node.server().number(), address: address.clone() });
        ready(own.map_err(BoxError::from).and_then(|own| start_work(&session, own, Arc::clone(&log))))
    };
    Ok(service.run(builder.session_timeout(SESSION_TIMEOUT), shutdown_signal()?, set_up).await?)
}

fn start_work(session: &SessionScope, own: Broker, log: Arc<Mutex<Log>>) -> Result<(), BoxError> {
    let (client, scope) = (session.client().clone(), session.clone());
    let controller = Leadership::new(&client, "/controller")?;
    session.spawn(async move {
        // This write also shows this session the latest epoch, so the broker never returns to an older leader.
        client.create(PARTITION, Partition::default().encode()?).if_absent().await?;
        let for_controller = client.clone();
        scope.lead(controller, move |term| controller::run(for_controller.clone(), term));
        take_roles(&client, &own, &mut *log.lock().await).await
    });
    Ok(())
}

/// Takes the role that each epoch gives this broker.
async fn take_roles(client: &Client, own: &Broker, log: &mut Log) -> Result<(), BoxError> {
    let membership = Group::new(client, BROKERS)?.join(own).await?;
    loop {
        log.recover().await?;
        let partition = Partition::read(client).await?;
        let epoch = partition.epoch;
        let role = async {
            match partition.leader.clone() {
                Some(leader) if leader.joined == membership.token().as_u64() => {
                    leader::lead(client, own, partition, log).await?
                }
                Some(leader) if leader.broker.id != own.id => {
                    follower::follow(own, &leader.broker, epoch, log).await?
                }
                _ => {}
            }
            pending().await
        };
        // A follower stops before it leads or follows anybody else. Without its fetches, the old leader can acknowledge nothing more.
        tokio::select! {
            biased;
            ended = end_of_epoch(client, epoch) => ended?,
            failed = role => return failed,
        }
    }
}

async fn end_of_epoch(client: &Client, epoch: u64) -> Result<(), BoxError> {
    loop {
        let (partition, changed) = Partition::watch(client).await?;
        if partition.epoch > epoch {
            return Ok(());
        }
        changed.await?;
    }
}

//! The registry of a whole service. During a planned change, it must list no replica that refuses requests.

use std::future::ready;

use quorate::recipes::{Instances, Registry};
use quorate::service::{BoxError, SessionScope};

use super::draws::millis;
use super::service::Service;
use crate::CoveragePoint;
use crate::soak::deployment::Deployment as _;

/// Registers the replica, and calls the others.
pub(super) fn start(service: &Service, index: usize, session: &SessionScope) -> Result<(), BoxError> {
    let registry = Registry::new(session.client(), "/services")?;
    let handle = service.with(index, |replica| replica.process.handle.clone());
    let instance = registry.instance("app", index.to_string(), "");
    let (registration, driver) = registry.register(move || ready(handle.client()), &instance)?;
    session.spawn(async move {
        let _registration = registration;
        Ok(driver.await?)
    });
    session.spawn(call(service.clone(), registry.instances("app")?));
    Ok(())
}

async fn call(service: Service, mut instances: Instances) -> Result<(), BoxError> {
    let world = &service.world;
    let mut rng = service.world.fork_rng();
    loop {
        world.sleep(millis(1 + rng.below(500))).await;
        if !service.lock().requests_must_succeed {
            continue;
        }
        let listed = instances.current().await?.iter().map(|instance| instance.id.parse());
        let listed = listed.collect::<Result<Vec<usize>, _>>()?;
        for index in service.keys() {
            let stopping =
                service.with(index, |it| it.process.signalled_at.map(|_| it.process.handle.clone()));
            let Some(handle) = stopping else { continue };
            match (listed.contains(&index), handle.current().is_ok()) {
                (true, false) if service.lock().requests_must_succeed => {
                    service.violated(
                        "DrainMovesWork",
                        &format!("replica {index} refuses requests, but is still listed"),
                    );
                }
                (false, true) => world.inner().coverage.sometimes(CoveragePoint::InstanceLeftInDrain),
                _ => {}
            }
        }
    }
}

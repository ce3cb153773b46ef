//! Random worlds of replicas with seeds. The replicas run on hosts, and an operator deploys them as an orchestrator does.
//!
//! The operator knows only whether a replica is ready, and can only start it and ask it to end. In a *calm* world nothing else
//! happens, so each step must meet tight demands. In the others, random faults hit during the founding and the steps.
//!
//! In some worlds, each replica runs a *whole service* in a `ServiceHandle`, with shards, a job and requests. Every fifth
//! seed adds [more work and a further step](setup::Extra), and two in five add [a consumer and a periodic job](supervised), a
//! [registry], [rations], and [recipes that meet](combined). With every seventh seed, the replicas save scheduled backups.
//!
//! On request, a world has [remote workers](workers) instead, which must keep their locks.

mod clients;
mod combined;
mod demands;
mod draws;
mod faults;
mod foundings;
mod handlers;
mod operator;
mod program;
mod rations;
mod registry;
mod replica;
mod requests;
mod service;
mod setup;
mod supervised;
#[cfg(feature = "axum-no-provider")]
mod uploads;
mod workers;

use std::pin::pin;

use futures::future::{Either, join_all, select};

use quorate::types::SeededRng;

use self::operator::Operator;
use self::service::Service;
use self::setup::WorldSetup;
use self::workers::Workers;
use crate::{Swarm, SwarmReport, World, WorldConfig};

/// The end of a service's story, because an exemption applies. The exemption is recorded as a coverage point.
struct Excused;

impl Swarm {
    /// Runs the world of replicas with seeds that this seed draws. Requires the feature `tokio`. Without the
    /// feature `axum`, no server is in an HTTP port, so some seeds run differently.
    ///
    /// Of the swarm's fields, only `keep` and `remote_clients` apply. The latter adds remote workers that must keep their locks.
    #[must_use]
    pub fn run_replicas(&self, seed: u64) -> SwarmReport {
        let mut setup = WorldSetup::draw(&mut SeededRng::seed_from_u64(seed ^ 0x5265_706c_6963_6173));
        if self.remote_clients {
            setup.add_workers(&mut SeededRng::seed_from_u64(seed ^ 0x576f_726b_6572_7300));
        } else if seed.is_multiple_of(5) {
            setup.add_extra();
        } else if seed % 5 >= 3 {
            setup.add_supervised_work();
        }
        let world = World::with(seed, WorldConfig { keep: self.keep, ..setup.config.clone() });
        world.inner().hosts.set_conditions(setup.conditions);
        let services: Vec<_> =
            setup.services.iter().map(|own| Service::new(&world, own.clone(), setup.conditions)).collect();
        let size = |own: &setup::Setup| (own.voters as u64, own.replicas.saturating_sub(own.voters) as u64);
        let servers = setup.services.first().map_or((0, 0), size);
        let report = SwarmReport::of_story(&world, servers, join_all(services.iter().map(operate)));
        world.end();
        for service in services.iter() {
            service.end();
        }
        report
    }
}

/// Runs the story of one service.
async fn operate(service: &Service) {
    service.note("setup", || format!("{:?} {:?}", service.setup, service.conditions));
    let workers = Workers::start(service);
    let second = pin!(service.second_ensemble());
    let story = pin!(Operator::new(service).work(&workers));
    let ended = select(second, story).await;
    workers.stop();
    match ended {
        Either::Left(_) => demands::both_ensembles_report(service).await,
        Either::Right((Ok(()) | Err(Excused), _)) => {}
    }
}

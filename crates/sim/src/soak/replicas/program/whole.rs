//! The program of a replica that runs a whole service: shards, a singleton job, and handlers of requests.

use std::future::pending;
use std::net::IpAddr;
use std::panic::resume_unwind;
use std::pin::pin;

use futures::StreamExt as _;
use futures::channel::mpsc::UnboundedReceiver;
use futures::future::{Either, join, select};

use quorate::recipes::{Leadership, Router, Shard, Shards, Term};
use quorate::service::{BoxError, ServiceError, ServiceHandle, SessionScope};
use quorate::{ServerBuilder, StartError, StopReason};

use super::super::clients::{self, Clients, LOCK};
use super::super::draws::{millis, seconds, up_to};
use super::super::replica::{Flaw, Order, Replica};
use super::super::service::SHARDS;
use super::super::setup::Extra;
use super::super::{registry, requests, supervised};
use super::Program;
use crate::CoveragePoint;
use crate::checks::Asked;
use crate::soak::deployment::Deployment as _;

impl Program {
    #[cfg_attr(
        not(feature = "axum-no-provider"),
        expect(unused_variables, reason = "only uploads need the address")
    )]
    pub(super) async fn run_whole(
        self,
        ip: IpAddr,
        builder: ServerBuilder,
        mut orders: UnboundedReceiver<Order>,
    ) {
        let service = &self.service;
        let index = self.index;
        let handle =
            self.with(|it| it.process.handle.clone()).with_drain(service.setup.drain_pause, seconds(3));
        let shutdown = async {
            while orders.next().await == Some(Order::FindWrites) {
                tokio::spawn(self.clone().find_writes(handle.clone()));
            }
            self.with(|replica| replica.process.signalled_at = Some(service.world.now()));
        };
        let beside = async {
            loop {
                if let Ok(node) = handle.node() {
                    join(self.probe(&node), requests::send(service, index, &handle, &node)).await;
                }
                service.world.sleep(service.setup.probe_period).await;
            }
        };
        #[cfg(feature = "axum-no-provider")]
        if service.setup.extra == Some(Extra::Drains)
            && let Err(error) = super::super::uploads::start(service, index, &handle, ip)
        {
            return self.stopped(&error);
        }
        let running = pin!(handle.run(builder, shutdown, |session| self.set_up(session)));
        let (Either::Left((ended, _)) | Either::Right((ended, _))) = select(running, pin!(beside)).await;
        match ended {
            Ok(()) => {}
            Err(
                ServiceError::Start(StartError::Replica(error))
                | ServiceError::Stopped(StopReason::Replica(error)),
            ) => self.refused(&error),
            Err(ServiceError::Failed(_)) if self.with(|replica| replica.flaw.is_some()) => {
                service.note_mishap()
            }
            Err(error) => self.stopped(&error),
        }
    }

    async fn set_up(&self, session: SessionScope) -> Result<Router, BoxError> {
        let client = session.client().clone();
        let program = self.clone();
        session.spawn(async move {
            let writes = async {
                // Full disks refuse writes.
                while program.clients().write(&client).await.is_err() {
                    program.service.world.sleep(seconds(1)).await;
                }
            };
            select(pin!(program.service.rest()), pin!(writes)).await;
            Ok(())
        });
        if self.service.setup.extra == Some(Extra::SupervisedWork) {
            supervised::start(&self.service, self.index, &session)?;
            registry::start(&self.service, self.index, &session)?;
        }
        let asked: Vec<_> = self.service.holders.iter().map(|holders| holders.ask()).collect();
        let program = self.clone();
        let scope = session.clone();
        let for_job = *asked.last().ok_or("there is no lock")?;
        session.lead(Leadership::new(session.client(), "/job")?, move |term| {
            program.clone().job(scope.clone(), for_job, term)
        });
        let program = self.clone();
        let work = move |shard: Shard| {
            let program = program.clone();
            let asked = asked.get(shard.number() as usize).copied();
            async move { program.own(shard, asked.ok_or("there is no such shard")?).await }
        };
        let shards =
            Shards::new(session.client(), "/shards", SHARDS)?.grace(self.service.setup.shard_grace());
        let router = session.serve_shards(shards, self.name(), work).await?;
        match self.with(|replica| replica.flaw) {
            Some(Flaw::SetUpHangs) => pending().await,
            Some(Flaw::SetUpPanics) => panic_quietly(),
            _ => Ok(router),
        }
    }

    /// Holds a shard until it moves. In a stop of all replicas, saves it then.
    async fn own(&self, shard: Shard, asked: Asked) -> Result<(), BoxError> {
        let world = &self.service.world;
        let number = shard.number();
        requests::check_state(&self.service, &shard);
        let mut holding = pin!(self.hold(number, asked, shard.token()));
        if self.service.setup.extra != Some(Extra::Drains) {
            holding.await;
            return Ok(());
        }
        select(&mut holding, pin!(shard.moving())).await;
        let Some(duration) = self.with(|replica| Some(replica.process.saving.as_ref()?.duration)) else {
            return Ok(());
        };
        world.sleep(duration).await;
        let has_drained = |it: &Replica| {
            it.is_desired && it.process.signalled_at.is_some() && it.process.handle.current().is_err()
        };
        let is_late = self.service.lock().replicas.iter().any(has_drained);
        shard.write(|multi| multi.put(format!("/saved-{number}"), "")).await?;
        self.with(|replica| replica.process.saving.as_mut().map(|saving| saving.unsaved.remove(&number)));
        if is_late {
            world.inner().coverage.sometimes(CoveragePoint::ShardSavedInStopOfAll);
        }
        Ok(())
    }

    async fn job(self, session: SessionScope, asked: Asked, term: Term) -> Result<(), BoxError> {
        let world = &self.service.world;
        let mut rng = self.service.world.fork_rng();
        let mut holding = pin!(self.hold(LOCK, asked, term.token()));
        world.timeout(millis(1) + up_to(&mut rng, seconds(8)), &mut holding).await;
        if self.with(|replica| replica.flaw == Some(Flaw::TaskFails)) {
            session.spawn(async { Err("the release is broken".into()) });
        } else if self.service.setup.job_fails {
            world.count_fault("job_fails");
            return if rng.chance(1, 2) { panic_quietly() } else { Err("the job is broken".into()) };
        }
        holding.await;
        Ok(())
    }

    /// Acts as the holder of a resource until the clients must rest. Never returns.
    async fn hold(&self, resource: u32, asked: Asked, token: quorate::Zxid) {
        select(pin!(self.service.rest()), pin!(self.clients().hold(resource, asked, token))).await;
        pending().await
    }

    async fn find_writes(self, handle: ServiceHandle<Router>) {
        while !self.with(|replica| replica.process.has_found_writes) {
            if let Ok(client) = handle.client() {
                clients::find_writes(&self.service, self.index, &client).await;
            }
            self.service.world.sleep(millis(500)).await;
        }
    }

    fn clients(&self) -> Clients<'_> {
        Clients { service: &self.service, index: self.index }
    }
}

/// Panics without the hook, which would fail the world.
fn panic_quietly() -> ! {
    resume_unwind(Box::new("on purpose"))
}

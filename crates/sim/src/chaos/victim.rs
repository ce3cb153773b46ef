//! The same effects for servers, processes and hosts.

use super::strike::Effect;
#[cfg(feature = "tokio-no-provider")]
use crate::Host;
use crate::{Actor, Fault, Process, SimServer, World};

pub(super) enum Victim {
    Server(SimServer),
    Process(Process),
    #[cfg(feature = "tokio-no-provider")]
    Host(Host),
}

impl Victim {
    /// Returns `None` unless `actor` runs. What the test itself has stopped or paused stays so.
    pub(super) fn of(world: &World, actor: Actor) -> Option<Self> {
        let executor = world.inner().executor();
        if executor.is_paused(actor) || executor.tasks_of(actor) == 0 {
            return None;
        }
        #[cfg(feature = "tokio-no-provider")]
        if let Some(host) = world.inner().hosts.find(actor) {
            return host.is_running().then_some(Self::Host(host));
        }
        match actor {
            Actor::Server(server) => Some(Self::Server(world.server(server.number()))),
            Actor::Client(number) => world.process_numbered(number).map(Self::Process),
            Actor::World => None,
        }
    }

    /// Returns the effect that comes closest to `wanted` for this victim.
    pub(super) fn closest(&self, wanted: Effect) -> Effect {
        match (self, wanted) {
            (Self::Server(_), _) => wanted,
            (Self::Process(process), Effect::Crash | Effect::PowerLoss) if process.has_worker() => {
                Effect::Crash
            }
            (Self::Process(_), Effect::Crash | Effect::PowerLoss) => Effect::Pause,
            // A connection delivers late what an isolation has held up.
            (_, Effect::Lag) => Effect::Isolation,
            _ => wanted,
        }
    }

    pub(super) fn inject(&self, world: &World, effect: Effect) {
        match self {
            Self::Server(server) => match effect {
                Effect::Crash => server.crash(),
                Effect::PowerLoss => server.power_loss(),
                Effect::Pause => server.pause(),
                Effect::Isolation => server.isolate(),
                Effect::Lag => {
                    world.servers().iter().for_each(|other| world.apply(Fault::Hold(other.id(), server.id())))
                }
            },
            Self::Process(process) => match effect {
                Effect::Crash | Effect::PowerLoss => process.kill(),
                Effect::Pause => process.pause(),
                Effect::Isolation | Effect::Lag => process.cut_off(),
            },
            #[cfg(feature = "tokio-no-provider")]
            Self::Host(host) => match effect {
                Effect::Crash => host.crash(),
                Effect::PowerLoss => host.power_loss(),
                Effect::Pause => host.pause(),
                Effect::Isolation | Effect::Lag => host.isolate(),
            },
        }
    }

    pub(super) fn heal(&self, world: &World, effect: Effect) {
        match self {
            Self::Server(server) => match effect {
                Effect::Crash | Effect::PowerLoss => server.restart(),
                Effect::Pause => server.resume(),
                Effect::Isolation => server.rejoin(),
                Effect::Lag => world
                    .servers()
                    .iter()
                    .for_each(|other| world.apply(Fault::Release(other.id(), server.id()))),
            },
            Self::Process(process) => match effect {
                Effect::Crash | Effect::PowerLoss => process.restart_workers(),
                Effect::Pause => process.resume(),
                Effect::Isolation | Effect::Lag => process.reconnect(),
            },
            #[cfg(feature = "tokio-no-provider")]
            Self::Host(host) => match effect {
                Effect::Crash | Effect::PowerLoss => host.restart(),
                Effect::Pause => host.resume(),
                Effect::Isolation | Effect::Lag => host.rejoin(),
            },
        }
    }
}

//! The same effects for servers, processes and hosts.

use super::strike::{Effect, Strike};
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

    /// Returns the fault that comes closest to `wanted` for this victim.
    pub(super) fn closest(&self, wanted: Strike) -> Strike {
        let effect = match (self, wanted.effect) {
            (Self::Server(_), Effect::Shutdown) => Effect::Crash,
            (Self::Server(_) | Self::Process(_), Effect::CutFromPeers(..)) => Effect::Isolation,
            (Self::Server(_) | Self::Process(_), Effect::SlowSync) => Effect::Pause,
            (Self::Server(_) | Self::Process(_), Effect::Blackout { .. }) => {
                return self.closest(Strike { effect: Effect::PowerLoss, ..wanted });
            }
            (Self::Process(process), Effect::Crash | Effect::PowerLoss | Effect::Shutdown) => {
                if process.has_worker() { Effect::Crash } else { Effect::Pause }
            }
            // A connection delivers late what an isolation has held up.
            (Self::Process(_), Effect::Lag) => Effect::Isolation,
            #[cfg(feature = "tokio-no-provider")]
            (Self::Host(host), Effect::Shutdown) if !host.handles_sigterm() => Effect::Crash,
            #[cfg(feature = "tokio-no-provider")]
            (Self::Host(host), Effect::Lag) => return partition(host, wanted),
            (_, effect) => effect,
        };
        Strike { effect, ..wanted }
    }

    /// Injects an effect that [`closest`](Self::closest) has returned.
    pub(super) fn inject(&self, world: &World, effect: Effect) {
        match self {
            Self::Server(server) => match effect {
                // Isolation would leave a single voter its quorum.
                Effect::Crash | Effect::Outage => server.crash(),
                Effect::PowerLoss => server.power_loss(),
                Effect::Pause => server.pause(),
                Effect::Lag => {
                    for other in world.servers().iter() {
                        world.apply(Fault::Hold(other.id(), server.id()));
                    }
                }
                _ => server.isolate(),
            },
            Self::Process(process) => match effect {
                Effect::Crash => process.kill(),
                Effect::Pause => process.pause(),
                _ => process.cut_off(),
            },
            #[cfg(feature = "tokio-no-provider")]
            Self::Host(host) => match effect {
                Effect::Crash => host.crash(),
                Effect::PowerLoss | Effect::Blackout { .. } => host.power_loss(),
                Effect::CutFromPeers(way, traffic) => host.cut_from_peers(way, traffic),
                Effect::SlowSync => host.set_syncs_stalled(true),
                Effect::Shutdown => host.send_sigterm(),
                Effect::Pause => host.pause(),
                Effect::Isolation | Effect::Lag | Effect::Outage => host.isolate(),
                Effect::Partition(other) => {
                    if let Some(other) = world.inner().hosts.find(other) {
                        host.partition(&other);
                    }
                }
            },
        }
    }

    pub(super) fn heal(&self, world: &World, effect: Effect) {
        match self {
            Self::Server(server) => match effect {
                Effect::Crash | Effect::PowerLoss | Effect::Outage => server.restart(),
                Effect::Pause => server.resume(),
                Effect::Lag => {
                    for other in world.servers().iter() {
                        world.apply(Fault::Release(other.id(), server.id()));
                    }
                }
                _ => server.rejoin(),
            },
            Self::Process(process) => match effect {
                Effect::Crash => process.restart_workers(),
                Effect::Pause => process.resume(),
                _ => process.reconnect(),
            },
            #[cfg(feature = "tokio-no-provider")]
            Self::Host(host) => match effect {
                Effect::Crash | Effect::PowerLoss | Effect::Shutdown | Effect::Blackout { .. } => {
                    host.restart()
                }
                Effect::Pause => host.resume(),
                Effect::SlowSync => host.set_syncs_stalled(false),
                Effect::Isolation
                | Effect::Lag
                | Effect::Outage
                | Effect::Partition(_)
                | Effect::CutFromPeers(..) => host.rejoin(),
            },
        }
    }
}

/// Turns a fault into a partition from a host with which `host` has had a connection. Without such a host, it is an isolation.
#[cfg(feature = "tokio-no-provider")]
fn partition(host: &Host, wanted: Strike) -> Strike {
    let contacts = host.contacts();
    let index = wanted.lot.checked_rem(contacts.len() as u64);
    let Some(other) = index.and_then(|index| contacts.get(index as usize)) else {
        return Strike { effect: Effect::Isolation, ..wanted };
    };
    // Sessions can outlive a partition. So it lasts up to ten seconds instead of waiting for an expiry.
    let length = if wanted.expires { wanted.length * 6 } else { wanted.length };
    Strike { effect: Effect::Partition(*other), expires: false, length, ..wanted }
}

//! Runs a host's own state machine in random worlds.

use std::sync::Arc;
use std::time::Duration;

use quorate::client::{ClientError, ClientOptions};
use quorate::machine::{Machine, Machines};
use quorate::types::{SeededRng, Time};

use crate::world::chosen_seeds;
use crate::{Process, Swarm, SwarmReport, World};

const NAME: &str = "machine";

/// How many processes send commands.
const SENDERS: usize = 3;

/// Tests a machine under all faults, in one random world for each seed. `command` draws a command.
///
/// The servers run each command on copies of the state first, some of them restored from a snapshot. They compare their replies
/// and states after each one. Sessions end at random, too. `QUORATE_SEED` and `QUORATE_SEEDS` work as for [`check`](crate::check).
///
/// # Panics
///
/// Panics if a world fails. The message has the seed, the zxid and the likely cause.
#[track_caller]
pub fn check_machine<M: Machine>(
    seeds: impl IntoIterator<Item = u64>,
    command: impl Fn(&mut SeededRng) -> M::Command + Clone + Send + Sync + 'static,
) {
    for seed in chosen_seeds(seeds) {
        if let Some(failure) = Swarm::default().run_machine::<M>(seed, command.clone()).failure {
            #[expect(clippy::panic, reason = "a failed world must fail the calling test")]
            {
                panic!("seed {seed}: {failure}");
            }
        }
    }
}

impl Swarm {
    /// Like [`run`](Self::run), with a machine on each server, and further clients that send it commands. `command` draws one.
    #[must_use]
    pub fn run_machine<M: Machine>(
        &self,
        seed: u64,
        command: impl Fn(&mut SeededRng) -> M::Command + Send + Sync + 'static,
    ) -> SwarmReport {
        let (case, command) = (self.case(seed), Arc::new(command));
        let end = case.work_until;
        case.run_watched(self.keep, |world| {
            world.set_machines(&Machines::new().with::<M>(NAME));
            let own = world.clone();
            drop(world.spawn(async move {
                // The plan has fixed the numbers of the first processes.
                own.sleep(Duration::from_millis(2)).await;
                for _ in 0..SENDERS {
                    let (process, command) = (own.process(), Arc::clone(&command));
                    drop(process.spawn(send_until::<M>(own.clone(), process.clone(), end, command)));
                }
            }));
        })
    }
}

/// Sends commands in one session after the other.
async fn send_until<M: Machine>(
    world: World,
    process: Process,
    end: Time,
    command: Arc<impl Fn(&mut SeededRng) -> M::Command>,
) {
    let mut rng = world.fork_rng();
    while world.now() < end {
        let options = ClientOptions { session_timeout: Duration::from_secs(2), ..world.client_options() };
        let machine = process.client_with(options).with_timeout(Duration::from_secs(3)).machine::<M>(NAME);
        for _ in 0..=rng.below(30) {
            world.sleep(Duration::from_millis(rng.below(100))).await;
            let send = machine.send(command(&mut rng));
            if !matches!(send.await, Ok(_) | Err(ClientError::Refused(_))) || world.now() >= end {
                break;
            }
        }
    }
}

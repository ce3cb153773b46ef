//! The end of each run, which checks liveness: all servers are up, nothing is lost, and time passes only when nothing else can
//! happen. Every server must then serve, deliver some new entries, and answer all requests.

use std::time::Duration;

use quorate::peer::Request;
use quorate::types::{ExpectedVersion, Write};

use crate::clients::Connection;
use crate::invariants::{Invariant, Verdict};
use crate::random::Random;
use crate::setup::Subject;
use crate::step::Step;
use crate::world::{Actor, World};

/// How long the recovery may take. Servers that have failed as leaders back off for many seconds.
const DEADLINE: Duration = Duration::from_secs(120);

/// Ends a livelock in which hardly any time passes.
const MAX_STEPS: usize = 200_000;

/// After this many steps time passes anyway, because a server may be waiting for a timer while others exchange messages.
const STEPS_PER_TICK: usize = 300;

const NEW_ENTRIES: usize = 4;

/// The least time between two writes. A write can set a timer of a microsecond, so a write at each tick would keep time from passing.
const WRITE_GAP: Duration = Duration::from_millis(1);

/// The client that writes. It has the longest session timeout.
const CLIENT: usize = 0;

pub fn heal(world: &mut World) -> Verdict {
    world.narrate(format_args!("-- all faults end here"));
    world.network.drop_all_in_flight();
    let mut random = Random::new(world.setup.seed, "healing");
    let servers = world.setup.servers;
    for server in 0..servers {
        world.apply(Step::Start(server))?;
        world.apply(Step::ReportSpace { server, is_full: false })?;
    }
    let deadline = world.now(0).time + DEADLINE;
    let (mut goal, mut next_write) = (None, world.now(0).time);
    while world.now(0).time < deadline && world.steps.len() < MAX_STEPS {
        if world.servers.iter().all(|server| server.serving.is_some()) {
            let committed = world.history.committed().len();
            if world.setup.subject == Subject::Peer && !world.clients.is_connected(CLIENT) {
                world.apply(Step::Connect { client: CLIENT, server: random.below(servers) })?;
            } else if committed < *goal.get_or_insert(committed + NEW_ENTRIES) {
                if next_write <= world.now(0).time {
                    next_write = world.now(0).time + WRITE_GAP;
                    world.apply(write(world.setup.subject, random.below(servers)))?;
                }
            } else if is_everything_delivered(world) && world.clients.waiting().next().is_none() {
                return Ok(());
            }
        }
        keep_waiting_sessions_alive(world)?;
        world.apply(Step::Tick((0..servers).collect()))?;
        for _ in 0..STEPS_PER_TICK {
            let step = match random.try_pick(&world.ready_actors()) {
                Some(Actor::Channel(channel)) => Step::Deliver(world.network.take(channel, 0)),
                Some(Actor::Disk(server)) => Step::Complete { server, task: 0 },
                Some(Actor::Connection { client, age }) => Step::Receive { client, age },
                None => break,
            };
            world.apply(step)?;
        }
    }
    let serving = world.servers_where(|server| server.serving.is_some());
    if serving.len() == servers
        && let Some(Connection { id, server, .. }) = world.clients.waiting().next()
    {
        return Err(Invariant::RequestsAnswered.violated(format!("{id:?} still waits for server {server}")));
    }
    Err(Invariant::Progress.violated(format!("the ensemble does not recover; {serving:?} are serving")))
}

/// Prevents expiries, which would close a connection and so hide that its server has forgotten a request.
fn keep_waiting_sessions_alive(world: &mut World) -> Verdict {
    let step = |waiting: &Connection| Step::KeepAlive { server: waiting.server, connection: waiting.id };
    let steps: Vec<_> = world.clients.waiting().map(step).collect();
    steps.into_iter().try_for_each(|step| world.apply(step))
}

fn write(subject: Subject, server: usize) -> Step {
    let write = Write::SetData { path: "/a".into(), data: None, expected: ExpectedVersion::Any };
    match subject {
        Subject::Consensus => Step::Propose(server),
        Subject::Peer => {
            Step::Send { client: CLIENT, request: Request::Write { write, number: None }.into() }
        }
    }
}

fn is_everything_delivered(world: &World) -> bool {
    let mut streams = world.servers.iter().filter_map(|server| server.serving);
    world.servers.iter().all(|server| server.delivered == world.history.committed().len())
        && streams.all(|stream| world.proposals.are_all_committed(stream))
        && !world.clients.has_open_writes(CLIENT)
}

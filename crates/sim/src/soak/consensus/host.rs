//! One process that hosts a [`Consensus`], as its documentation says.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::{BoxFuture, poll_fn};
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use quorate::codec;
use quorate::consensus::{Consensus, ConsensusConfig, ConsensusInput, ConsensusOutput};
use quorate::peer::Status;
use quorate::storage::{Storage as _, perform};
use quorate::transport::Transport as _;
use quorate::types::{SeededRng, ServerId, Time, Zxid};

use crate::checks::ServerEvent;
use crate::env::wording::describe_message;
use crate::world::servers::SimStorage;
use crate::{Actor, CoveragePoint, Failure, SimClock, SimTransport, World};

/// For each server, when it proposed the last of its own entries that it has delivered.
pub(super) type Progress = Arc<Mutex<BTreeMap<ServerId, Time>>>;

/// The server and the number of its start.
type Proposer = (ServerId, u64);

#[derive(Serialize, Deserialize)]
struct Entry {
    proposer: Proposer,
    number: u64,
    /// Whether the server has served ever since its previous proposal, so that this one must not be delivered without it.
    follows: bool,
    at_micros: u64,
    padding: Vec<u8>,
}

#[derive(Default, Serialize, Deserialize)]
struct State {
    last: BTreeMap<Proposer, u64>,
    hash: u64,
}

pub(super) struct Process {
    pub(super) world: World,
    pub(super) config: ConsensusConfig,
    pub(super) incarnation: u64,
    pub(super) storage: Arc<SimStorage>,
    pub(super) transport: SimTransport,
    pub(super) clock: SimClock,
    pub(super) rng: SeededRng,
    /// The longest pause between two proposals.
    pub(super) pause: Duration,
    pub(super) progress: Progress,
}

/// What a process keeps beside its `Consensus`.
#[derive(Default)]
struct Memory {
    state: State,
    applied: Zxid,
    is_serving: bool,
    proposed: u64,
    follows: bool,
    /// The calls of the storage, and the snapshots that are being encoded.
    tasks: FuturesUnordered<BoxFuture<'static, Result<ConsensusInput, Failure>>>,
}

impl Process {
    /// Runs until it is killed. `orders` are the operator's inputs.
    pub(super) async fn run(self, orders: mpsc::UnboundedReceiver<ConsensusInput>) {
        let Err(failure) = self.drive(orders).await;
        self.world.inner().checker().fail(failure);
    }

    async fn drive(&self, orders: mpsc::UnboundedReceiver<ConsensusInput>) -> Result<!, Failure> {
        let recovered = self.storage.recover().await.map_err(|error| self.stopped(&error))?;
        let mut consensus = Consensus::new(self.config.clone(), recovered, self.clock.now())
            .map_err(|error| self.stopped(&error))?;
        let frames = stream::repeat(()).filter_map(|()| self.transport.recv());
        let messages = frames.filter_map(async |(from, frame)| {
            Some(ConsensusInput::Message { from, message: codec::decode_frame(&frame).ok()? })
        });
        let gone = stream::repeat(()).then(|()| self.transport.next_gone()).map(ConsensusInput::PeerGone);
        let mut inputs = pin!(stream::select(orders, stream::select(messages, gone)));
        let mut memory = Memory::default();
        let mut rng = self.rng.clone();
        let mut next_proposal = Time::ZERO;
        loop {
            while let Some(output) = consensus.poll_output() {
                self.carry_out(&mut memory, &mut rng, output)?;
            }
            // This also starts the new tasks, so the checker learns of a write before the status that follows it.
            if let Some(Some(input)) = memory.tasks.next().now_or_never() {
                consensus.handle_input(self.clock.now(), input?);
                continue;
            }
            self.report_status(&consensus, &memory);
            let due = consensus.poll_timeout().map_or(next_proposal, |due| due.min(next_proposal));
            let mut alarm = self.clock.sleep_until(due);
            let input = poll_fn(|cx| match (memory.tasks.poll_next_unpin(cx), &mut inputs) {
                (std::task::Poll::Ready(Some(done)), _) => Some(done).into(),
                (_, inputs) => match inputs.poll_next_unpin(cx) {
                    std::task::Poll::Ready(Some(input)) => Some(Ok(input)).into(),
                    _ => alarm.poll_unpin(cx).map(|()| None),
                },
            });
            let input = input.await.transpose()?;
            let now = self.clock.now();
            if let Some(input) = input {
                consensus.handle_input(now, input);
            }
            consensus.handle_timeout(now);
            if next_proposal <= now.time {
                next_proposal =
                    now.time + Duration::from_micros(1 + rng.below(self.pause.as_micros() as u64));
                for _ in 0..1 << rng.below(3) {
                    self.propose(&mut consensus, &mut memory, &mut rng);
                }
            }
        }
    }

    fn propose(&self, consensus: &mut Consensus, memory: &mut Memory, rng: &mut SeededRng) {
        let entry = Entry {
            proposer: (self.config.server, self.incarnation),
            number: memory.proposed + 1,
            follows: memory.follows,
            at_micros: self.world.now().as_micros(),
            padding: vec![0; 1 << rng.below(10)],
        };
        if codec::encode(&entry).is_ok_and(|payload| consensus.propose(payload).is_ok()) {
            memory.proposed = entry.number;
            memory.follows = true;
        }
    }

    fn carry_out(
        &self,
        memory: &mut Memory,
        rng: &mut SeededRng,
        output: ConsensusOutput,
    ) -> Result<(), Failure> {
        let server = self.config.server;
        let now = self.world.now();
        match output {
            ConsensusOutput::Send { to, lane, message } => {
                let frame = codec::encode_frame(&message).map_err(|error| self.stopped(&error))?;
                let message = &quorate::hooks::as_peer_message(message);
                let text = || format!("to S{to}: {}", describe_message(message));
                self.world.note(Actor::Server(server), "says", &[to.number()], text);
                self.world.inner().checker().handle_send(now, server, to, message);
                self.transport.send(to, lane, frame);
            }
            ConsensusOutput::Store(task) => {
                let storage = Arc::clone(&self.storage);
                let world = self.world.clone();
                memory.tasks.push(Box::pin(async move {
                    let done = perform(&*storage, task).await;
                    done.map(ConsensusInput::Stored).map_err(|error| stopped(&world, server, &error))
                }));
            }
            ConsensusOutput::Deliver { zxid, payload } => {
                self.deliver(&mut memory.state, zxid, &payload)?;
                memory.applied = zxid;
            }
            ConsensusOutput::TakeSnapshot { zxid } => {
                let state = codec::encode(&memory.state).map_err(|error| self.stopped(&error))?;
                let encoding = self.world.sleep(Duration::from_millis(rng.below(50)));
                memory
                    .tasks
                    .push(Box::pin(encoding.map(move |()| Ok(ConsensusInput::Snapshot { zxid, state }))));
            }
            ConsensusOutput::Restore { zxid, state } => {
                memory.state = codec::decode(&state).map_err(|error| self.stopped(&error))?;
                memory.applied = zxid;
            }
            ConsensusOutput::Serving { .. } => memory.is_serving = true,
            ConsensusOutput::NotServing => {
                memory.is_serving = false;
                memory.follows = false;
                self.world.inner().coverage.sometimes(CoveragePoint::StopsServing);
            }
            ConsensusOutput::Halt(error) => return Err(self.stopped(&error)),
            _ => {}
        }
        Ok(())
    }

    fn deliver(&self, state: &mut State, zxid: Zxid, payload: &Bytes) -> Result<(), Failure> {
        let Entry { proposer, number, follows, at_micros, .. } =
            codec::decode(payload).map_err(|error| self.stopped(&error))?;
        let server = self.config.server;
        let last = state.last.insert(proposer, number).unwrap_or(0);
        if number <= last || follows && number != last + 1 {
            let what = format!(
                "S{server} delivers proposal {number} of S{} at {zxid}, after its proposal {last}",
                proposer.0
            );
            return Err(Failure::Violated { at: self.world.now(), invariant: "ProposalsInOrder", what });
        }
        state.hash = XxHash3_64::oneshot_with_seed(state.hash, payload);
        if proposer == (server, self.incarnation) {
            self.progress.lock().insert(server, Time::from_micros(at_micros));
        }
        Ok(())
    }

    /// Shows the invariants what a peer's status would.
    fn report_status(&self, consensus: &Consensus, memory: &Memory) {
        let Some(zab) = quorate::hooks::zab_of(consensus) else { return };
        let status = Status {
            server: self.config.server,
            members: Arc::default(),
            next_members: None,
            role: consensus.role(),
            serving: memory.is_serving,
            read_only: false,
            missing: None,
            leader: consensus.leader(),
            epoch: zab.current_epoch(),
            logged: zab.durable_tip(),
            committed: zab.committed(),
            applied: memory.applied,
            has_pending_events: false,
            digest: memory.state.hash,
            feature_level: 1,
            znodes: 0,
            sessions: 0,
            clients: 0,
            watches: 0,
            learners: Vec::new(),
        };
        let inner = self.world.inner();
        let now = self.world.now();
        inner.trace.note_status(now, &status);
        inner.checker().handle_event(now, status.server, &ServerEvent::Status(&status));
    }

    fn stopped(&self, reason: &dyn std::error::Error) -> Failure {
        stopped(&self.world, self.config.server, reason)
    }
}

fn stopped(world: &World, server: ServerId, reason: &dyn std::error::Error) -> Failure {
    Failure::Violated {
        at: world.now(),
        invariant: "NodeRuns",
        what: format!("S{server} stopped by itself: {reason}"),
    }
}

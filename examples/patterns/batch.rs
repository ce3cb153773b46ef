//! Many commands in one log entry. The commands that arrive while one batch is in flight form the next, so no timer delays them.
//!
//! Each command is still applied exactly once, and each caller receives its own reply. But the commands of a batch share their zxid
//! and their time, and the servers reject them together, for example if the batch exceeds the size limit. Send a command that needs
//! `guarded_by` or `check` directly, as a batch of one.

use futures::StreamExt as _;
use futures::stream::poll_fn;
use quorate::client::{ClientError, MachineClient};
use quorate::machine::{Context, Machine};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

/// The most commands in one entry. This many of your largest commands must fit into one request.
const MAX_BATCH: usize = 64;

/// The state machine `M`, with a list of commands as its command. Register it under a new name, because it cannot read the log of
/// a plain `M`.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Batched<M>(M);

impl<M: Machine> Machine for Batched<M> {
    const VERSION: u16 = M::VERSION;
    const OLDEST_VERSION: u16 = M::OLDEST_VERSION;
    type Command = Vec<M::Command>;
    type Reply = Vec<M::Reply>;
    type Query = M::Query;
    type Answer = M::Answer;

    fn apply(&mut self, batch: Vec<M::Command>, at: &Context) -> Vec<M::Reply> {
        batch.into_iter().map(|command| self.0.apply(command, at)).collect()
    }

    fn query(&self, query: M::Query) -> M::Answer {
        self.0.query(query)
    }

    fn session_ended(&mut self, at: &Context) {
        self.0.session_ended(at);
    }
}

struct Pending<M: Machine> {
    command: M::Command,
    caller: oneshot::Sender<Result<M::Reply, ClientError>>,
}

/// Sends commands in batches. It belongs to one session, so a service creates it in `set_up`.
pub struct Batcher<M: Machine>(mpsc::Sender<Pending<M>>);

impl<M: Machine> Batcher<M> {
    /// Spawns the task that sends the batches. It ends after the batcher is dropped.
    pub fn spawn(machine: MachineClient<Batched<M>>) -> Self {
        let (sender, mut receiver) = mpsc::channel(4 * MAX_BATCH);
        let batches = poll_fn(move |context| receiver.poll_recv(context)).ready_chunks(MAX_BATCH);
        tokio::spawn(batches.for_each(move |batch| send_batch(machine.clone(), batch)));
        Self(sender)
    }

    pub async fn send(&self, command: M::Command) -> Result<M::Reply, ClientError> {
        let (caller, reply) = oneshot::channel();
        self.0.send(Pending { command, caller }).await.map_err(|_| ClientError::Stopped)?;
        reply.await.map_err(|_| ClientError::Stopped)?
    }
}

async fn send_batch<M: Machine>(machine: MachineClient<Batched<M>>, batch: Vec<Pending<M>>) {
    let (commands, callers): (Vec<_>, Vec<_>) = batch.into_iter().map(|it| (it.command, it.caller)).unzip();
    // Sending a result fails only if its caller has stopped waiting.
    match machine.send(commands).await {
        Ok(replies) => {
            for (caller, reply) in callers.into_iter().zip(replies) {
                _ = caller.send(Ok(reply));
            }
        }
        Err(error) => {
            for caller in callers {
                _ = caller.send(Err(error.clone()));
            }
        }
    }
}

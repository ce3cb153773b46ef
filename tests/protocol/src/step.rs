//! The steps of a schedule.
//!
//! Every step is valid in every state: if its server is down, or its message does not exist, nothing happens. That lets the
//! shrinker remove any of them.

use std::collections::BTreeSet;

use quorate::peer::Request;
use quorate::types::{ClientId, VoterList};

use crate::network::MessageName;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// A message arrives. A lost message has no such step, and a duplicated one has several.
    Deliver(MessageName),
    /// A Join arrives, changed so that it requests a snapshot. Learners rarely do that, but it must be safe at any time.
    RequestSnapshot(MessageName),
    /// The server receives votes for `leader` from all others, although they did not send them. The election only proposes a
    /// leader, so ZAB must be safe whichever server wins.
    ForgeVotes { server: usize, leader: usize },
    /// The transport reports that the process of `peer` has exited, which need not be true.
    ReportGone { server: usize, peer: usize },
    /// Time passes for these servers, until the first of their timers fires.
    Tick(BTreeSet<usize>),
    /// The server's clock jumps ahead. Its timers fire at the next tick.
    Jump { server: usize, millis: u64 },
    /// The storage completes a task. `task` is an index into the unfinished ones.
    Complete { server: usize, task: usize },
    /// The storage reports that its disk is full, or has space again.
    ReportSpace { server: usize, is_full: bool },
    /// Starts the server, unless it is running.
    Start(usize),
    /// The server is notified that it will stop, and then exits.
    Stop(usize),
    /// The power fails. Of the batch in flight, the first `surviving` operations and entries are durable.
    Crash { server: usize, surviving: usize },
    /// The application of a `Consensus` proposes an entry.
    Propose(usize),
    /// The application of a `Consensus` requests a membership change.
    ChangeVoters { server: usize, voters: VoterList },
    /// A client opens or resumes its session. Its previous connection remains half open, so earlier requests can still arrive.
    Connect { client: usize, server: usize },
    /// A client sends a request, if it has a connection.
    Send { client: usize, request: Box<Request> },
    /// The next input of a connection reaches its server. `age` is the number of the client's newer connections.
    Receive { client: usize, age: usize },
    /// The server is told to keep the session of a connection alive.
    KeepAlive { server: usize, connection: ClientId },
}

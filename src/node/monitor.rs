use super::NodeConnector;
use crate::peer::{Input, Output, Status};
use crate::types::Now;

/// A monitor that sees all inputs and outputs of a [`Node`](super::Node)'s peer: for simulators, invariant checkers and recorders.
///
/// It cannot change anything. The node's own future calls these methods, so a slow monitor slows the server down. A read that a
/// client in this process makes between two turns is reported on that client's thread, with the tag 0. No two calls overlap.
///
/// A *turn* is one iteration of the node's main loop: it passes the ready inputs to the peer, and then carries out the
/// peer's outputs.
pub trait Monitor: Send + Sync {
    /// Called once, before the node starts. With `node`, the monitor can ask the server for more, without keeping it running.
    fn attach(&self, _node: NodeConnector) {}

    /// Called before the peer handles an input.
    fn input(&self, now: Now, input: &Input);

    /// Called before the node carries out an output of the peer.
    fn output(&self, now: Now, output: &Output);

    /// Called before [`turn`](Self::turn) with the work that the peer did in this turn, as measured by
    /// [`Peer::work_done`](crate::peer::Peer::work_done).
    fn worked(&self, _work: u64) {}

    /// Called at the end of each turn in which anything happened, even if the peer halted in that turn. All outputs
    /// have been carried out or started.
    fn turn(&self, now: Now, status: &Status);
}

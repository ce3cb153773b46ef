//! How a handler asks a dispatcher for an item.

use futures::channel::{mpsc, oneshot};

use super::super::RecipeError;
use super::crashes::History;
use super::item::Claim;
use super::pace::Pace;

pub(super) type Taken = Result<(Claim, History), RecipeError>;

/// An idle handler's request for one item.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) pace: Pace,
    pub(super) reply: oneshot::Sender<Taken>,
}

/// The way to a dispatcher.
#[derive(Debug)]
pub(super) struct Requests(pub(super) mpsc::UnboundedSender<Request>);

impl Requests {
    /// Asks for one item. Dropping the result withdraws the request, or returns its item to the queue.
    pub(super) fn send(&self, pace: Pace) -> oneshot::Receiver<Taken> {
        let (reply, taken) = oneshot::channel();
        // If the dispatcher has stopped, this drops the sender, which the receiver notices.
        drop(self.0.unbounded_send(Request { pace, reply }));
        taken
    }
}

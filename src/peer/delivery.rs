use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::WatchEvent;

use super::{CloseReason, Connected, Reply};

/// A message from a server to a client.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum Delivery {
    /// The session was opened or resumed.
    Connected(Connected),
    /// The answer to a request.
    Reply(Reply),
    /// A watch fired. This event is delivered before any reply that shows the new state.
    Watch(WatchEvent),
    /// The connection has ended. If the node has stopped, the reason is [`NotServing`](CloseReason::NotServing).
    Closed(CloseReason),
}

/// The messages of one [`Output::Deliver`](super::Output::Deliver). Iterate over it to get each as a [`Delivery`].
#[derive(Clone, Debug)]
pub enum Deliveries {
    /// A message that is no watch event.
    One(Delivery),
    /// The events of one transaction, or those that the client has missed, in order. Clients with the same events share the list, so that a
    /// large transaction is not copied for each of them.
    Events(Arc<[WatchEvent]>),
}

impl IntoIterator for Deliveries {
    type Item = Delivery;
    type IntoIter = std::vec::IntoIter<Delivery>;

    fn into_iter(self) -> Self::IntoIter {
        match self {
            Self::One(delivery) => vec![delivery].into_iter(),
            Self::Events(events) => Vec::from_iter(events.iter().cloned().map(Delivery::Watch)).into_iter(),
        }
    }
}

use std::task::{Context, Poll};

use futures::StreamExt as _;
use futures::stream::{FuturesUnordered, StreamFuture};

use crate::node::Inbound;
use crate::peer::Request;
use crate::types::ClientId;

/// How many requests of one client are taken in a row. Going to the next client costs an allocation.
const RUN_LEN: usize = 16;

/// The incoming requests of all clients, read round-robin.
#[derive(Default)]
pub(super) struct Inbounds {
    waiting: FuturesUnordered<StreamFuture<Inbound>>,
    /// The client that is being served, and how many of its requests were taken in a row.
    current: Option<(Inbound, usize)>,
}

/// A client, and its next request with the tag. `None` in place of the request means that the client has disconnected.
pub(super) type ClientInput = (ClientId, Option<(u64, Request)>);

impl Inbounds {
    pub(super) fn push(&mut self, inbound: Inbound) {
        self.waiting.push(inbound.into_future());
    }

    /// Returns the next input. If none is ready, the task is woken when an input arrives.
    pub(super) fn next(&mut self, context: &mut Context<'_>) -> Option<ClientInput> {
        if let Some((inbound, taken)) = &mut self.current
            && *taken < RUN_LEN
            && let Poll::Ready(request) = inbound.poll_next_unpin(context)
        {
            *taken += 1;
            let client = inbound.client();
            self.current.take_if(|_| request.is_none());
            return Some((client, request));
        }
        self.end_run();
        let Poll::Ready(Some((request, inbound))) = self.waiting.poll_next_unpin(context) else {
            return None;
        };
        let client = inbound.client();
        self.current = request.is_some().then_some((inbound, 1));
        Some((client, request))
    }

    /// Puts the current client behind all others.
    pub(super) fn end_run(&mut self) {
        if let Some((inbound, _)) = self.current.take() {
            self.push(inbound);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;
    use crate::node::Connection;

    #[test]
    fn busy_client_takes_turns_with_others_and_each_ends_once() {
        let mut inbounds = Inbounds::default();
        let busy = ClientId::new(1);
        let other = ClientId::new(2);
        for (client, count) in [(busy, 100), (other, 1)] {
            let (connection, end) = Connection::pair(client, 100, 1);
            let (mut requests, _) = connection.split();
            for tag in 0..count {
                requests.start_send(tag, Request::Ping).unwrap();
            }
            inbounds.push(end.inbound);
        }
        let inputs: Vec<_> =
            std::iter::from_fn(|| inbounds.next(&mut Context::from_waker(Waker::noop()))).collect();
        assert_eq!(inputs[RUN_LEN..][..2], [(other, Some((0, Request::Ping))), (other, None)]);
        assert_eq!((inputs.len(), inputs.last()), (103, Some(&(busy, None))));
    }
}

//! Publish and subscribe on the tree. A topic is one node, and each write to it is a message.
//!
//! A subscriber receives the messages in order, from when it subscribed. To resume after a restart, use `feed.rs` instead.

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, future::ready, stream};
use quorate::client::{Client, ClientError, SubtreeItem};

#[derive(PartialEq, Debug)]
pub enum Event {
    /// Every later message will arrive, until the next gap.
    Subscribed,
    Message(Bytes),
    /// The subscriber fell further behind than the server's `remembered_changes`, and has missed messages.
    Gap,
}

/// Publishes a message, which costs one durable write. `topic` is a path whose parent exists.
pub async fn publish(client: &Client, topic: &str, message: &[u8]) -> Result<(), ClientError> {
    client.put(topic, message).await.map(drop)
}

/// Returns the events of a topic. The stream fetches messages only while it is polled, so a slow subscriber builds up no backlog in
/// memory. It ends with an error as soon as the session may have expired, because a partitioned replica would stay silent.
pub fn subscribe(client: &Client, topic: &str) -> impl Stream<Item = Result<Event, ClientError>> + use<> {
    let (events, client) = (client.subtree(topic), client.clone());
    let events = events.take_until(Box::pin(async move { client.session_lost().await }));
    events.chain(stream::iter([Err(ClientError::SessionExpired)])).try_filter_map(|item| {
        ready(Ok(match item {
            SubtreeItem::Nodes(_) => Some(Event::Subscribed),
            SubtreeItem::Changed(change) => change.data.map(Event::Message),
            _ => Some(Event::Gap),
        }))
    })
}

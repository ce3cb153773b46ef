//! What a server sends while it loads its data: only the claim that it has some. Without that claim, a majority of empty servers
//! would take it for absent, and found a second ensemble.

use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::pin::pin;
use std::task::Poll;

use futures::FutureExt as _;

use crate::codec;
use crate::election::Notification;
use crate::load::limits::MAX_INPUTS;
use crate::peer::{Message, PeerConfig};
use crate::transport::Transport;
use crate::types::{EnsembleId, ServerId, Zxid};

/// The last vote that each listed server has sent during the loading. The peer needs their claims.
pub(super) type EarlyVotes = BTreeMap<ServerId, Message>;

/// Sends `claim` to all listed servers, and runs `loading`. Meanwhile sends the claim to each server that asks for a vote. All
/// messages but votes are dropped.
pub(super) async fn claim_during<T>(
    loading: impl Future<Output = T>,
    claim: Option<EnsembleId>,
    config: &PeerConfig,
    transport: &dyn Transport,
) -> (T, EarlyVotes) {
    let mut votes = EarlyVotes::new();
    let claim = claim.and_then(|ensemble| {
        let (ensemble, notification) = (Some(ensemble), Notification::LOADING);
        let message = Message::Election { ensemble, members: Zxid::ZERO, notification };
        Some((message.lane(), codec::encode_frame(&message).ok()?))
    });
    let Some((lane, claim)) = claim else { return (loading.await, votes) };
    let send = |to| {
        if to != config.server {
            transport.send(to, lane, claim.clone());
        }
    };
    config.ensemble.members().for_each(|(server, _)| send(server));
    let (mut loading, mut next_frame) = (pin!(loading), Some(transport.recv()));
    let loaded = poll_fn(|context| {
        if let Poll::Ready(loaded) = loading.as_mut().poll(context) {
            return Poll::Ready(loaded);
        }
        for _ in 0..MAX_INPUTS {
            let Some(Poll::Ready(received)) = next_frame.as_mut().map(|next| next.poll_unpin(context)) else {
                return Poll::Pending;
            };
            // The driver reports a transport that is closed.
            next_frame = received.is_some().then(|| transport.recv());
            if let Some((from, frame)) = received
                && let Ok(vote @ Message::Election { notification, .. }) = codec::decode_frame(&frame)
            {
                if notification.wants_answer {
                    send(from);
                }
                if config.ensemble.member(from).is_some() {
                    votes.insert(from, vote);
                }
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
    (loaded, votes)
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;

    use super::*;
    use crate::peer::Ensemble;
    use crate::transport::Hub;
    use crate::types::ClusterId;

    #[test]
    fn claim_precedes_a_loading_that_never_waits() {
        let (cluster, servers) = (ClusterId::new(1), [1, 2].map(ServerId::new));
        let hub = Hub::new(cluster);
        let [own, other] = servers.map(|server| hub.join(server));
        let config = PeerConfig::new(cluster, own.server(), Ensemble::majority(servers), [7; 32]);
        let claim = Some(EnsembleId::new(9));
        let loading = async { other.recv().now_or_never().flatten() };
        let (_, frame) = block_on(claim_during(loading, claim, &config, &own)).0.unwrap();
        let sent = codec::decode_frame(&frame).unwrap();
        assert!(matches!(sent, Message::Election { ensemble, .. } if ensemble == claim), "{sent:?}");
    }
}

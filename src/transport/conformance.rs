//! A conformance suite for transports. To run it, implement [`TestNetwork`] and call [`check`].
//!
//! ```
//! use quorate::ServerId;
//! use quorate::transport::{Hub, Transport, conformance};
//!
//! struct Hubs(Hub);
//!
//! #[async_trait::async_trait]
//! impl conformance::TestNetwork for Hubs {
//!     async fn start(&self, server: ServerId) -> Box<dyn Transport> {
//!         Box::new(self.0.join(server))
//!     }
//!
//!     async fn pause(&self) {
//!         std::thread::yield_now();
//!     }
//! }
//!
//! let network = Hubs(Hub::new(quorate::ClusterId::new(1)));
//! futures::executor::block_on(conformance::check(&network)).unwrap();
//! ```

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt as _;
use thiserror::Error;

use super::Transport;
use crate::codec;
use crate::types::{Lane, ServerId};

#[doc(hidden)]
pub use crate::deprecated::conformance::*;

const ONE: ServerId = ServerId::new(1);
const TWO: ServerId = ServerId::new(2);
const ABSENT: ServerId = ServerId::new(3);
const STRANGER: ServerId = ServerId::new(99);

/// The maximum number of `pause` calls while the suite waits for a frame that must arrive.
const MAX_PAUSES: usize = 10_000;

/// The lengths of the frames' contents: empty, small, around the sizes of packets and buffers, large, and the largest that
/// leaves room for the [`Label`].
const LENGTHS: [usize; 9] = [0, 1, 1_447, 4_096, 65_535, 65_537, 300_000, 4 << 20, codec::MAX_BODY_LEN - 64];

/// The suite checks that queues are bounded. This many frames of [`BURST_LEN`] bytes are sent while the receiver reads nothing.
const BURST: usize = 1 << 20;

const BURST_LEN: usize = 256;

/// The suite checks that an urgent frame overtakes bulk frames. This many bulk frames are sent first. The receiver reads far
/// fewer frames during the test, so the urgent frame arrives in time only if it skips the queue.
const FLOOD: usize = 30_000;

/// The urgent frame must arrive within this many rounds. In each round, the receiver reads some frames.
const ROUNDS: usize = 1_000;

/// How many frames are received in each round.
const PER_ROUND: usize = 10;

/// The network under test, for an ensemble of the servers 1, 2 and 3.
#[async_trait]
pub trait TestNetwork: Send + Sync {
    /// Starts the transport of `server`. A second call for the same server simulates a restart; the suite drops the
    /// previous transport first.
    async fn start(&self, server: ServerId) -> Box<dyn Transport>;

    /// Lets other tasks run: sleeps for a millisecond, or yields, whichever the executor offers.
    async fn pause(&self);

    /// Returns the address of a server for [`Transport::set_peers`]. The default is for a transport that needs no addresses.
    fn address(&self, _server: ServerId) -> String {
        String::new()
    }
}

/// A rule of [`Transport`] that the transport broke.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum Violation {
    /// A frame never arrived, although it was sent many times.
    #[error(
        "a frame from server {from} did not arrive at server {to} {when}, although it was sent many times"
    )]
    NeverArrived {
        /// The sender.
        from: ServerId,
        /// The receiver.
        to: ServerId,
        /// The phase of the suite, as a phrase for the error message, such as "after server 2 restarted".
        when: &'static str,
    },
    /// Short frames arrive, but a long one never did.
    #[error(
        "a frame of {len} bytes never arrived, although shorter ones did; frames may have up to {} bytes",
        codec::HEADER_LEN + codec::MAX_BODY_LEN
    )]
    #[non_exhaustive]
    LongFrameDropped {
        /// The length of the frame, in bytes.
        len: usize,
    },
    /// The transport kept every frame of a burst that nobody read.
    #[error("all {frames} frames arrived that were sent while the receiver read none; bound the queues")]
    #[non_exhaustive]
    Unbounded {
        /// How many frames were sent.
        frames: usize,
    },
    /// The received data is not a frame that was sent: it was truncated, merged, damaged or misdirected.
    #[error("server {at} received {len} bytes that are not a frame that was sent to it")]
    Damaged {
        /// The receiver.
        at: ServerId,
        /// The length of the data, in bytes.
        len: usize,
    },
    /// `recv` returned the wrong sender.
    #[error("a frame from server {from} was reported as one from server {claimed}")]
    WrongSender {
        /// The true sender.
        from: ServerId,
        /// The sender that `recv` returned.
        claimed: ServerId,
    },
    /// An urgent frame waited for bulk frames.
    #[error("an urgent frame did not overtake the bulk frames that were sent before it")]
    UrgentWaits,
    /// `recv` returned `None`, although the transport was not closed.
    #[error("`recv` of server {0} returned `None`, although its transport was not closed")]
    Ended(ServerId),
}

/// Checks the rules of [`Transport`] that can be checked from outside. If `send` blocks, this never returns.
///
/// # Errors
///
/// Returns the first violation that it finds.
pub async fn check(network: &dyn TestNetwork) -> Result<(), Violation> {
    let one = Server { id: ONE, transport: network.start(ONE).await };
    let two = Server { id: TWO, transport: network.start(TWO).await };
    frames_arrive_complete_with_their_sender(network, &one, &two).await?;
    absent_servers_do_not_delay_others(network, &one, &two).await?;
    urgent_passes_bulk(network, &one, &two).await?;
    queues_are_bounded(network, &one, &two).await?;
    added_server_is_reached(network, &one, &two).await?;
    restarted_server_is_reached(network, &one, two).await
}

struct Server {
    id: ServerId,
    transport: Box<dyn Transport>,
}

/// Identifies a frame of the suite. It is sent inside the frame.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Label {
    from: ServerId,
    to: ServerId,
    lane: Lane,
    number: u64,
}

impl Label {
    fn frame(self, len: usize) -> Option<Bytes> {
        let content = Bytes::from(vec![self.number as u8; len]);
        codec::encode_frame(&(self.from, self.to, self.lane, self.number, content)).ok()
    }
}

impl Server {
    fn send(&self, to: &Self, lane: Lane, number: u64, len: usize) {
        let label = Label { from: self.id, to: to.id, lane, number };
        // All lengths in the suite are below the limit of the codec.
        if let Some(frame) = label.frame(len) {
            self.transport.send(to.id, lane, frame);
        }
    }

    /// Returns the next frame that has already arrived, if there is one.
    fn poll(&self) -> Result<Option<Label>, Violation> {
        let Some(received) = self.transport.recv().now_or_never() else { return Ok(None) };
        let (claimed, frame) = received.ok_or(Violation::Ended(self.id))?;
        let damaged = Violation::Damaged { at: self.id, len: frame.len() };
        let (from, to, lane, number, content): (ServerId, ServerId, Lane, u64, Bytes) =
            codec::decode_frame(&frame).map_err(|_| damaged.clone())?;
        if to != self.id || content != vec![number as u8; content.len()] {
            return Err(damaged);
        }
        if from != claimed {
            return Err(Violation::WrongSender { from, claimed });
        }
        Ok(Some(Label { from, to, lane, number }))
    }

    /// Sends a frame again and again until it arrives.
    async fn deliver(
        &self,
        network: &dyn TestNetwork,
        to: &Self,
        (lane, number, len): (Lane, u64, usize),
        when: &'static str,
    ) -> Result<(), Violation> {
        let expected = Label { from: self.id, to: to.id, lane, number };
        // Resend the frame in case it was lost, but not so often that a slow network is flooded.
        let interval = 100 + (len >> 14);
        for attempt in 0..MAX_PAUSES {
            if attempt % interval == 0 {
                self.send(to, lane, number, len);
            }
            while let Some(arrived) = to.poll()? {
                if arrived == expected {
                    return Ok(());
                }
            }
            network.pause().await;
        }
        Err(Violation::NeverArrived { from: self.id, to: to.id, when })
    }
}

async fn frames_arrive_complete_with_their_sender(
    network: &dyn TestNetwork,
    one: &Server,
    two: &Server,
) -> Result<(), Violation> {
    for (number, len) in (0..).zip(LENGTHS) {
        for lane in [Lane::Urgent, Lane::Bulk] {
            for (from, to) in [(one, two), (two, one)] {
                match from.deliver(network, to, (lane, number, len), "under normal conditions").await {
                    Err(Violation::NeverArrived { .. }) if len > 0 => {
                        let frame = Label { from: from.id, to: to.id, lane, number }.frame(len);
                        return Err(Violation::LongFrameDropped {
                            len: frame.map_or(len, |frame| frame.len()),
                        });
                    }
                    delivered => delivered?,
                }
            }
        }
    }
    Ok(())
}

async fn absent_servers_do_not_delay_others(
    network: &dyn TestNetwork,
    one: &Server,
    two: &Server,
) -> Result<(), Violation> {
    for to in [ABSENT, STRANGER, one.id] {
        let label = Label { from: one.id, to, lane: Lane::Bulk, number: 0 };
        for frame in label.frame(10_000).into_iter().cycle().take(FLOOD) {
            one.transport.send(to, Lane::Bulk, frame);
        }
    }
    one.deliver(network, two, (Lane::Bulk, 100, 10), "while absent servers were flooded").await?;
    // A server may receive the frames that it sent to itself. `poll` fails on a frame for another server.
    while one.poll()?.is_some() {}
    Ok(())
}

async fn urgent_passes_bulk(network: &dyn TestNetwork, one: &Server, two: &Server) -> Result<(), Violation> {
    for _ in 0..FLOOD {
        one.send(two, Lane::Bulk, 201, 1_000);
    }
    let urgent = Label { from: one.id, to: two.id, lane: Lane::Urgent, number: 200 };
    for round in 0..ROUNDS {
        if round % 20 == 0 {
            one.send(two, Lane::Urgent, urgent.number, 100);
        }
        for _ in 0..PER_ROUND {
            one.send(two, Lane::Bulk, 201, 1_000);
            if two.poll()? == Some(urgent) {
                return Ok(());
            }
        }
        network.pause().await;
    }
    Err(Violation::UrgentWaits)
}

async fn queues_are_bounded(network: &dyn TestNetwork, one: &Server, two: &Server) -> Result<(), Violation> {
    let label = Label { from: one.id, to: two.id, lane: Lane::Bulk, number: 250 };
    for frame in label.frame(BURST_LEN).into_iter().cycle().take(BURST) {
        one.transport.send(two.id, Lane::Bulk, frame);
    }
    let (mut arrived, mut idle_pauses) = (0, 0);
    while idle_pauses < 100 {
        match two.poll()? {
            Some(frame) => (arrived, idle_pauses) = (arrived + usize::from(frame == label), 0),
            None => {
                idle_pauses += 1;
                network.pause().await;
            }
        }
        if arrived == BURST {
            return Err(Violation::Unbounded { frames: BURST });
        }
    }
    Ok(())
}

async fn added_server_is_reached(
    network: &dyn TestNetwork,
    one: &Server,
    two: &Server,
) -> Result<(), Violation> {
    let list = |servers: &[ServerId]| servers.iter().map(|&id| (id, network.address(id))).collect();
    one.transport.set_peers(&list(&[ONE, ABSENT]));
    one.transport.set_peers(&list(&[ONE, TWO]));
    two.transport.set_peers(&list(&[ONE, TWO]));
    for lane in [Lane::Urgent, Lane::Bulk] {
        one.deliver(network, two, (lane, 400, 10), "after server 2 was removed and added").await?;
        two.deliver(network, one, (lane, 400, 10), "after server 2 was removed and added").await?;
    }
    Ok(())
}

async fn restarted_server_is_reached(
    network: &dyn TestNetwork,
    one: &Server,
    two: Server,
) -> Result<(), Violation> {
    let id = two.id;
    drop(two);
    let two = Server { id, transport: network.start(id).await };
    for lane in [Lane::Urgent, Lane::Bulk] {
        one.deliver(network, &two, (lane, 300, 10), "after server 2 restarted").await?;
        two.deliver(network, one, (lane, 300, 10), "after server 2 restarted").await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::executor::block_on;
use parking_lot::Mutex;

use super::cases::{BURST, BURST_LEN, FOUR, ONE, THREE, TWO};
use super::*;
use crate::transport::{Fragmenting, FrameQueue, Hub, HubTransport, QueueLimit};
use crate::types::{ClusterId, Lane};

/// A hub whose transports are wrapped by a function.
struct WrappedHub<F>(Hub, F);

#[async_trait]
impl<F: Fn(HubTransport) -> Box<dyn Transport> + Send + Sync> TestNetwork for WrappedHub<F> {
    async fn start(&self, server: ServerId) -> Box<dyn Transport> {
        self.1(self.0.join(server))
    }

    async fn pause(&self) {}

    fn address(&self, server: ServerId) -> String {
        server.to_string()
    }
}

/// Returns how many cases were skipped.
fn check_wrapped(
    wrap: impl Fn(HubTransport) -> Box<dyn Transport> + Send + Sync,
) -> Result<usize, Violation> {
    block_on(cases::run(&WrappedHub(Hub::new(ClusterId::new(1)), wrap), Duration::ZERO, &|_| {}))
        .map(|skipped| skipped.len())
}

/// A transport that passes each received frame through a function.
struct ChangedRecv<F>(HubTransport, F);

#[async_trait]
impl<F: Fn(ServerId, Bytes) -> Option<(ServerId, Bytes)> + Send + Sync> Transport for ChangedRecv<F> {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        self.0.send(to, lane, frame);
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        let (from, frame) = self.0.recv().await?;
        (self.1)(from, frame)
    }
}

/// A transport whose `send` is replaced by a closure.
struct ChangedSend<F>(HubTransport, F);

#[async_trait]
impl<F: Fn(&HubTransport, ServerId, Lane, Bytes) + Send + Sync> Transport for ChangedSend<F> {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        (self.1)(&self.0, to, lane, frame);
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.0.recv().await
    }
}

#[test]
fn the_hub_conforms() {
    assert_eq!(check_wrapped(|end| Box::new(end)), Ok(0));
}

#[test]
fn lost_duplicated_and_delayed_frames_are_allowed() {
    let wrap = |end| -> Box<dyn Transport> {
        let late = Mutex::new((0_u64, VecDeque::new()));
        Box::new(ChangedSend(end, move |end: &HubTransport, to, lane, frame: Bytes| {
            let mut late = late.lock();
            late.0 += 1;
            match late.0 % 5 {
                0 => {}
                1 => late.1.push_back((to, lane, frame)),
                2 => {
                    end.send(to, lane, frame.clone());
                    end.send(to, lane, frame);
                }
                _ => {
                    end.send(to, lane, frame);
                    for (to, lane, frame) in late.1.drain(..) {
                        end.send(to, lane, frame);
                    }
                }
            }
        }))
    };
    assert_eq!(check_wrapped(wrap), Ok(2));
}

#[test]
fn one_queue_for_both_lanes_is_a_violation() {
    let wrap = |end| -> Box<dyn Transport> {
        Box::new(ChangedSend(end, |end: &HubTransport, to, _, frame| end.send(to, Lane::Bulk, frame)))
    };
    assert_eq!(check_wrapped(wrap), Err(Violation::UrgentWaits));
}

#[test]
fn truncated_frames_are_a_violation() {
    let wrap = |end| -> Box<dyn Transport> {
        Box::new(ChangedRecv(end, |from, frame: Bytes| Some((from, frame.slice(..frame.len().min(65_536))))))
    };
    assert_eq!(check_wrapped(wrap), Err(Violation::Damaged { at: TWO, len: 65_536 }));
}

#[test]
fn limit_below_the_longest_frame_is_a_violation_that_names_the_length() {
    let wrap = |end| -> Box<dyn Transport> {
        Box::new(ChangedSend(end, |end: &HubTransport, to, lane, frame: Bytes| {
            if frame.len() <= 8 << 20 {
                end.send(to, lane, frame);
            }
        }))
    };
    assert_eq!(check_wrapped(wrap), Err(Violation::LongFrameDropped { len: 16_777_173 }));
}

#[test]
fn limit_below_the_longest_frame_is_reported_early_and_rejected_within_twelve_seconds() {
    /// Counts the pauses, each of which takes a millisecond outside this test.
    struct Counted(Hub, AtomicUsize);

    #[async_trait]
    impl TestNetwork for Counted {
        async fn start(&self, server: ServerId) -> Box<dyn Transport> {
            Box::new(ChangedSend(self.0.join(server), |end: &HubTransport, to, lane, frame: Bytes| {
                if frame.len() <= 8 << 20 {
                    end.send(to, lane, frame);
                }
            }))
        }

        async fn pause(&self) {
            self.1.fetch_add(1, Ordering::Relaxed);
        }
    }

    let network = Counted(Hub::new(ClusterId::new(1)), 0.into());
    let lines = Mutex::new(Vec::new());
    let pauses = || network.1.load(Ordering::Relaxed);
    let report = |line: &str| lines.lock().push((line.starts_with("still waiting"), pauses() / 1_000));
    assert!(block_on(cases::run(&network, Duration::ZERO, &report)).is_err());
    assert_eq!(*lines.lock(), [(false, 0), (true, 2)]);
    assert!(pauses() < 12_000, "{}", pauses());
}

#[test]
fn set_peers_that_drops_all_links_is_a_violation() {
    /// Closes its connections at each new list, and with them the frames that have not been read.
    struct Reconnecting(HubTransport);

    #[async_trait]
    impl Transport for Reconnecting {
        fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
            self.0.send(to, lane, frame);
        }

        async fn recv(&self) -> Option<(ServerId, Bytes)> {
            self.0.recv().await
        }

        fn set_peers(&self, _: &BTreeMap<ServerId, String>) {
            while self.0.recv().now_or_never().is_some() {}
        }
    }

    assert_eq!(check_wrapped(|end| Box::new(Reconnecting(end))), Err(Violation::LostWhenPeersChange));
}

#[test]
fn unbounded_queue_is_a_violation() {
    /// Moves the bulk frames of the burst from the hub to a queue without a bound.
    struct Hoarder(HubTransport, Arc<Mutex<VecDeque<Bytes>>>);

    #[async_trait]
    impl Transport for Hoarder {
        fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
            if (BURST_LEN..2 * BURST_LEN).contains(&frame.len()) {
                self.1.lock().push_back(frame);
            } else {
                self.0.send(to, lane, frame);
            }
        }

        async fn recv(&self) -> Option<(ServerId, Bytes)> {
            let hoarded = self.1.lock().pop_front();
            if let Some(frame) = hoarded { Some((TWO, frame)) } else { self.0.recv().await }
        }
    }

    let queue = Arc::default();
    let wrap = |end| -> Box<dyn Transport> { Box::new(Hoarder(end, Arc::clone(&queue))) };
    assert_eq!(check_wrapped(wrap), Err(Violation::Unbounded { frames: BURST }));
}

#[test]
fn wrong_senders_are_a_violation() {
    let wrap = |end| -> Box<dyn Transport> { Box::new(ChangedRecv(end, |_, frame| Some((THREE, frame)))) };
    assert_eq!(check_wrapped(wrap), Err(Violation::WrongSender { from: ONE, claimed: THREE }));
}

#[test]
fn misdirected_frames_are_a_violation() {
    let wrap = |end| -> Box<dyn Transport> {
        Box::new(ChangedSend(end, |end: &HubTransport, _, lane, frame| end.send(TWO, lane, frame)))
    };
    assert_matches!(
        check_wrapped(wrap),
        Err(Violation::Damaged { at: TWO, .. } | Violation::NeverArrived { .. })
    );
}

#[test]
fn losing_all_urgent_frames_is_a_violation() {
    let wrap = |end| -> Box<dyn Transport> {
        Box::new(ChangedSend(end, |end: &HubTransport, to, lane, frame| {
            if lane == Lane::Bulk {
                end.send(to, lane, frame);
            }
        }))
    };
    let never = Violation::NeverArrived { from: ONE, to: TWO, when: "under normal conditions" };
    assert_eq!(check_wrapped(wrap), Err(never));
}

#[test]
fn recv_that_ends_by_itself_is_a_violation() {
    let wrap = |end| -> Box<dyn Transport> { Box::new(ChangedRecv(end, |_, _| None)) };
    assert_eq!(check_wrapped(wrap), Err(Violation::Ended(TWO)));
}

#[test]
fn losing_an_added_server_is_a_violation() {
    /// A transport that stops sending to a removed server, even after the server is added again.
    struct Forgetful(HubTransport, Mutex<BTreeSet<ServerId>>);

    #[async_trait]
    impl Transport for Forgetful {
        fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
            if !self.1.lock().contains(&to) {
                self.0.send(to, lane, frame);
            }
        }

        async fn recv(&self) -> Option<(ServerId, Bytes)> {
            self.0.recv().await
        }

        fn set_peers(&self, peers: &BTreeMap<ServerId, String>) {
            self.1.lock().extend([ONE, TWO].iter().filter(|server| !peers.contains_key(server)));
        }
    }

    let wrap = |end| -> Box<dyn Transport> { Box::new(Forgetful(end, Mutex::default())) };
    let never =
        Violation::NeverArrived { from: ONE, to: TWO, when: "after server 2 was removed, added and moved" };
    assert_eq!(check_wrapped(wrap), Err(never));
}

#[test]
fn losing_a_restarted_server_is_a_violation() {
    let started = Arc::new(Mutex::new(Vec::new()));
    let wrap = move |end: HubTransport| -> Box<dyn Transport> {
        let mut started = started.lock();
        let again = started.contains(&end.server());
        started.push(end.server());
        if again { Box::new(ChangedSend(end, |_: &HubTransport, _, _, _| {})) } else { Box::new(end) }
    };
    let never = Violation::NeverArrived { from: TWO, to: ONE, when: "after server 2 restarted" };
    assert_eq!(check_wrapped(wrap), Err(never));
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Quirk {
    YieldsFirst,
    NeverWakes,
    SometimesYieldsLast,
    SendsOnlyTheFirstPart,
    IgnoresNewPeers,
    ReportsTheLiving,
    OneInboxForBothLanes,
    OneLimitForAllSenders,
}

struct Quirky {
    quirk: Quirk,
    end: HubTransport,
    /// The frames that were taken from the hub, and the number of those that were returned.
    inbox: Mutex<(VecDeque<(ServerId, Bytes)>, u64)>,
}

async fn yield_once() {
    let mut has_yielded = false;
    poll_fn(|context| {
        context.waker().wake_by_ref();
        if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

#[async_trait]
impl Transport for Quirky {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        match self.quirk {
            Quirk::IgnoresNewPeers if to == FOUR => {}
            Quirk::OneInboxForBothLanes => self.end.send(to, Lane::Bulk, frame),
            _ => self.end.send(to, lane, frame),
        }
    }

    fn send_parts(&self, to: ServerId, lane: Lane, mut parts: Vec<Bytes>) {
        parts.truncate(if self.quirk == Quirk::SendsOnlyTheFirstPart { 1 } else { usize::MAX });
        self.send(to, lane, parts.concat().into());
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        match self.quirk {
            Quirk::YieldsFirst => yield_once().await,
            Quirk::NeverWakes => {
                return poll_fn(|_| self.end.recv().now_or_never().map_or(Poll::Pending, Poll::Ready)).await;
            }
            Quirk::OneInboxForBothLanes | Quirk::OneLimitForAllSenders => {
                let inbox = &mut self.inbox.lock().0;
                inbox.extend(std::iter::from_fn(|| self.end.recv().now_or_never()?));
                inbox.truncate(1_000);
                if let Some(next) = inbox.pop_front() {
                    return Some(next);
                }
            }
            _ => {}
        }
        let next = self.end.recv().await;
        self.inbox.lock().1 += 1;
        if self.quirk == Quirk::SometimesYieldsLast && self.inbox.lock().1.is_multiple_of(10) {
            yield_once().await;
        }
        next
    }

    async fn next_gone(&self) -> ServerId {
        if self.quirk == Quirk::ReportsTheLiving { ONE } else { pending().await }
    }
}

fn quirky(quirk: Quirk, end: HubTransport) -> Quirky {
    Quirky { quirk, end, inbox: Mutex::default() }
}

#[test]
fn fragments_over_a_recv_that_yields_first_conform() {
    assert_eq!(
        check_wrapped(|end| Box::new(Fragmenting::new(quirky(Quirk::YieldsFirst, end), 64_000).unwrap())),
        Ok(0)
    );
}

#[test]
fn each_planted_bug_is_named() {
    for (quirk, violation) in [
        (Quirk::NeverWakes, Violation::NeverWakes),
        (Quirk::SometimesYieldsLast, Violation::LostWhenCancelled),
        (Quirk::SendsOnlyTheFirstPart, Violation::Damaged { at: TWO, len: codec::HEADER_LEN }),
        (
            Quirk::IgnoresNewPeers,
            Violation::NeverArrived { from: ONE, to: FOUR, when: "after `set_peers` has added server 4" },
        ),
        (Quirk::ReportsTheLiving, Violation::FalselyGone(ONE)),
        (Quirk::OneInboxForBothLanes, Violation::UrgentWaits),
        (Quirk::OneLimitForAllSenders, Violation::Displaced),
    ] {
        assert_eq!(check_wrapped(|end| Box::new(quirky(quirk, end))), Err(violation), "{quirk:?}");
    }
}

/// The frames that wait for each running server. Each sender may have 1,000 in each lane.
type Inboxes = Arc<Mutex<BTreeMap<ServerId, Inbox>>>;

struct Inbox {
    frames: Arc<FrameQueue>,
    bytes: usize,
}

/// What a transport wrongly shares among servers.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shared {
    /// An inbox takes 1 MiB from all senders together.
    Bytes,
    /// One task writes to all servers, and waits for a full inbox to be read.
    Writer,
}

struct Sharing {
    shared: Shared,
    server: ServerId,
    inboxes: Inboxes,
    /// The last server whose inbox was full.
    full: Mutex<Option<ServerId>>,
}

#[async_trait]
impl Transport for Sharing {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        let mut inboxes = self.inboxes.lock();
        let mut full = self.full.lock();
        full.take_if(|server| inboxes[server].bytes == 0);
        let Some(inbox) = inboxes.get_mut(&to) else { return };
        let is_blocked = match self.shared {
            Shared::Bytes => inbox.bytes > 1 << 20,
            Shared::Writer => full.is_some(),
        };
        if to == self.server || lane == Lane::Bulk && is_blocked {
            return;
        }
        let len = frame.len();
        if inbox.frames.offer(self.server, lane, frame) {
            inbox.bytes += len;
        } else {
            *full = Some(to);
        }
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        let frames = Arc::clone(&self.inboxes.lock()[&self.server].frames);
        let (from, frame) = frames.recv().await?;
        self.inboxes.lock().get_mut(&self.server)?.bytes -= frame.len();
        Some((from, frame))
    }
}

fn check_sharing(shared: Shared) -> Result<usize, Violation> {
    let inboxes = Inboxes::default();
    let limit = QueueLimit { frames: 1_000, bytes: usize::MAX };
    check_wrapped(|end| {
        let server = end.server();
        inboxes.lock().insert(server, Inbox { frames: Arc::new(FrameQueue::new(limit, limit)), bytes: 0 });
        Box::new(Sharing { shared, server, inboxes: Arc::clone(&inboxes), full: Mutex::default() })
    })
}

#[test]
fn one_limit_in_bytes_for_all_senders_is_a_violation() {
    assert_eq!(check_sharing(Shared::Bytes), Err(Violation::Displaced));
}

#[test]
fn one_writer_for_all_receivers_is_a_violation() {
    let never = Violation::NeverArrived { from: TWO, to: ONE, when: "while server 3 read nothing" };
    assert_eq!(check_sharing(Shared::Writer), Err(never));
}

//! The network between servers: links with latency, partitions and faulty frames.

mod link;
mod shared_lane;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use twox_hash::XxHash3_64;

use quorate::transport::{Fragmenting, Transport};
use quorate::types::{Lane, SeededRng, ServerId, Time};

use crate::{Actor, Executor, Trace};
use shared_lane::SharedLane;

pub use link::{FrameFault, Impairment, Latency, LinkFaults, Rate};

/// The maximum number of frames in a server's inbox. Further frames are dropped.
const INBOX_FRAMES: usize = 100_000;

/// The maximum number of frames in a recording.
const RECORDED_FRAMES: usize = 1_000;

/// The longest pause between two frames of a replay. Shorter pauses are kept, so that an answer still follows its question.
const REPLAY_PAUSE: Duration = Duration::from_millis(10);

/// The simulated network between the servers of a world. Random faults depend on the seed of the world. A clone is another handle to the
/// same network.
#[derive(Clone)]
pub struct Network {
    executor: Executor,
    trace: Trace,
    state: Arc<Mutex<NetworkState>>,
}

impl Network {
    /// Creates a network without faults.
    #[must_use]
    pub fn new(executor: Executor, trace: Trace, rng: SeededRng) -> Self {
        let state = NetworkState {
            rng,
            incarnations: 0,
            inboxes: BTreeMap::new(),
            links: BTreeMap::new(),
            defaults: LinkFaults::default(),
            counters: NetworkCounters::default(),
            planned_fault: None,
            muted: None,
            recordings: BTreeMap::new(),
            max_len: None,
            shared_bytes_per_milli: None,
        };
        Self { executor, trace, state: Arc::new(Mutex::new(state)) }
    }

    /// Returns the transport for a new incarnation (process) of a server, and closes the server's previous transport.
    pub fn transport(&self, server: ServerId) -> SimTransport {
        self.close(server);
        let mut state = self.state.lock();
        state.incarnations += 1;
        let incarnation = state.incarnations;
        state.inboxes.insert(server, Inbox { incarnation, frames: VecDeque::new(), waker: None });
        SimTransport { network: self.clone(), server, incarnation }
    }

    /// Like [`transport`](Self::transport), and splits long frames if the network limits their length.
    pub(crate) fn transport_for_node(&self, server: ServerId) -> io::Result<Arc<dyn Transport>> {
        let transport = self.transport(server);
        let max_len = self.state.lock().max_len;
        Ok(match max_len {
            Some(max_len) => Arc::new(Fragmenting::new(transport, max_len)?),
            None => Arc::new(transport),
        })
    }

    /// Makes the network carry separate messages instead of streams. Only for quorate's own soak.
    ///
    /// With `max_len`, the servers that start from now on use `Fragmenting`. With `shared_bytes_per_milli`, the bulk frames of each
    /// link are transmitted concurrently, and share that bandwidth.
    #[doc(hidden)]
    pub fn carry_messages(&self, max_len: Option<usize>, shared_bytes_per_milli: Option<u64>) {
        let mut state = self.state.lock();
        state.max_len = max_len;
        state.shared_bytes_per_milli = shared_bytes_per_milli;
    }

    /// Closes the transport of a server. Frames in flight to it are lost, unless the server restarts before they arrive
    /// and `LinkFaults::stale` lets them through.
    pub fn close(&self, server: ServerId) {
        let inbox = self.state.lock().inboxes.remove(&server);
        if let Some(waker) = inbox.and_then(|inbox| inbox.waker) {
            waker.wake();
        }
    }

    /// Cuts both directions between two servers. Frames in flight are lost.
    pub fn partition(&self, a: ServerId, b: ServerId) {
        self.partition_oneway(a, b);
        self.partition_oneway(b, a);
    }

    /// Cuts the direction from one server to another. Frames in flight are lost.
    pub fn partition_oneway(&self, from: ServerId, to: ServerId) {
        let mut state = self.state.lock();
        let link = state.link(from, to);
        link.cut = true;
        link.generation += 1;
    }

    /// Lets the direction from one server to another half work, until it is [repaired](Self::repair).
    pub(crate) fn impair(&self, from: ServerId, to: ServerId, impairment: Impairment) {
        self.state.lock().link(from, to).impairment = Some(impairment);
    }

    /// Begins to record the frames that a server sends.
    pub(crate) fn record(&self, server: ServerId) {
        self.state.lock().recordings.insert(server, Vec::new());
    }

    /// Delivers the recorded frames of a server again.
    pub(crate) fn replay(&self, server: ServerId) {
        let recording = self.state.lock().recordings.get(&server).cloned().unwrap_or_default();
        let mut due = self.executor.now();
        let mut previous = None;
        for (sent, frame) in recording {
            due += sent.since(previous.unwrap_or(sent)).min(REPLAY_PAUSE);
            previous = Some(sent);
            let network = self.clone();
            self.executor.at(due, move || network.arrive_again(frame));
        }
    }

    /// Holds all frames that one server sends to another, until [`release`](Self::release).
    pub fn hold(&self, from: ServerId, to: ServerId) {
        self.state.lock().link(from, to).hold = true;
    }

    /// Stops holding, and forwards the held frames in order.
    pub fn release(&self, from: ServerId, to: ServerId) {
        let mut state = self.state.lock();
        let link = state.link(from, to);
        link.hold = false;
        let held = std::mem::take(&mut link.held);
        for frame in held {
            state.counters.held -= 1;
            self.schedule(&mut state, frame);
        }
    }

    /// Ends a partition or an impairment between two servers, and releases held frames in both directions.
    pub fn repair(&self, a: ServerId, b: ServerId) {
        for (from, to) in [(a, b), (b, a)] {
            self.state.lock().link(from, to).cut = false;
            self.state.lock().link(from, to).impairment = None;
            self.release(from, to);
        }
    }

    /// Loses all frames in flight between two servers, as when a connection is reset.
    pub fn reset(&self, a: ServerId, b: ServerId) {
        let mut state = self.state.lock();
        state.link(a, b).generation += 1;
        state.link(b, a).generation += 1;
    }

    /// Sets the faults of one direction. If the bandwidth changes, the frames in flight are lost.
    pub fn set_faults(&self, from: ServerId, to: ServerId, faults: LinkFaults) {
        self.state.lock().link(from, to).set_faults(faults);
    }

    /// Returns the faults of one direction.
    #[must_use]
    pub fn faults(&self, from: ServerId, to: ServerId) -> LinkFaults {
        self.state.lock().link(from, to).faults
    }

    /// Sets the faults of all links, including those that were not used yet.
    pub fn set_all_faults(&self, faults: LinkFaults) {
        let mut state = self.state.lock();
        state.defaults = faults;
        for link in state.links.values_mut() {
            link.set_faults(faults);
        }
    }

    /// Returns whether any frame that is sent now could arrive: the direction is not cut, held or impaired.
    #[must_use]
    pub fn is_connected(&self, from: ServerId, to: ServerId) -> bool {
        let mut state = self.state.lock();
        let link = state.link(from, to);
        !link.cut && !link.hold && link.impairment.is_none()
    }

    /// Plans a fault for the frame with this number, counted from 1 since the network was created.
    ///
    /// If the fault is a crash, `crash` is called with the sender. It is called at the same virtual time, as soon as no
    /// task is ready. Everything that the process still sends until then is lost.
    pub(crate) fn plan_fault(
        &self,
        frame: u64,
        fault: FrameFault,
        crash: impl FnOnce(ServerId) + Send + 'static,
    ) {
        self.state.lock().planned_fault = Some(PlannedFault { frame, fault, crash: Box::new(crash) });
    }

    /// Returns the counters.
    #[must_use]
    pub fn counters(&self) -> NetworkCounters {
        self.state.lock().counters
    }

    fn send(&self, from: (ServerId, u64), to: ServerId, lane: Lane, bytes: Bytes) {
        let mut state = self.state.lock();
        let state = &mut *state;
        let (from, incarnation) = from;
        let is_muted = state.muted == Some((from, incarnation));
        if is_muted || state.inboxes.get(&from).is_none_or(|inbox| inbox.incarnation != incarnation) {
            return;
        }
        let receiver = state.inboxes.get(&to).map_or_default(|inbox| inbox.incarnation);
        let link = state.links.entry((from, to)).or_insert_with(|| Link::new(state.defaults));
        let faults = link.faults;
        let generation = link.generation;
        state.counters.sent += 1;
        state.counters.bytes += bytes.len() as u64;
        let fault =
            state.planned_fault.take_if(|planned| planned.frame == state.counters.sent).map(|planned| {
                if matches!(planned.fault, FrameFault::CrashBefore | FrameFault::CrashAfter) {
                    state.muted = Some((from, incarnation));
                    self.executor.at(self.executor.now(), move || (planned.crash)(from));
                }
                planned.fault
            });
        let is_impaired = link.impairment.is_some_and(|it| it.loses(self.executor.now(), lane, bytes.len()));
        let fate =
            if link.cut || is_impaired || matches!(fault, Some(FrameFault::Drop | FrameFault::CrashBefore)) {
                Fate::Cut
            } else if faults.drop.draw(&mut state.rng) {
                Fate::Dropped
            } else {
                Fate::Travels
            };
        let hash = XxHash3_64::oneshot(&bytes);
        let length = bytes.len();
        self.note(Actor::Server(from), "send", &[to.number(), hash, fate as u64], || {
            format!("to S{to} {lane:?} {length} bytes {hash:016x} {fate:?}")
        });
        if fate != Fate::Travels {
            state.counters.dropped += 1;
            return;
        }
        let frame = Frame { from, to, lane, bytes, hash, receiver, generation };
        if let Some(recording) = state.recordings.get_mut(&from)
            && recording.len() < RECORDED_FRAMES
        {
            recording.push((self.executor.now(), frame.clone()));
        }
        let repeated = faults.duplicate.draw(&mut state.rng) || fault == Some(FrameFault::Duplicate);
        let copies = if repeated { 2 } else { 1 };
        state.counters.duplicated += copies - 1;
        for frame in std::iter::repeat_n(frame, copies as usize) {
            let link = state.link(from, to);
            if link.hold {
                link.held.push(frame);
                state.counters.held += 1;
            } else if lane == Lane::Bulk && state.shared_bytes_per_milli.is_some() {
                let shared = &mut state.link(from, to).shared;
                if shared.is_empty() {
                    self.schedule_transmission(from, to);
                }
                shared.push(frame, length);
            } else {
                self.schedule(state, frame);
            }
        }
    }

    fn schedule_transmission(&self, from: ServerId, to: ServerId) {
        let network = self.clone();
        self.executor.at(self.executor.now() + Duration::from_millis(1), move || network.transmit(from, to));
    }

    /// Transmits what the shared lane of a link carries in a millisecond.
    fn transmit(&self, from: ServerId, to: ServerId) {
        let mut state = self.state.lock();
        let budget = state.shared_bytes_per_milli.unwrap_or(u64::MAX);
        for frame in state.link(from, to).shared.transmit(budget) {
            self.schedule(&mut state, frame);
        }
        if !state.link(from, to).shared.is_empty() {
            self.schedule_transmission(from, to);
        }
    }

    /// Schedules the arrival of a frame.
    fn schedule(&self, state: &mut NetworkState, frame: Frame) {
        let now = self.executor.now();
        let NetworkState { rng, links, defaults, counters, .. } = state;
        let link = links.entry((frame.from, frame.to)).or_insert_with(|| Link::new(*defaults));
        let faults = link.faults;
        let last = link.last_arrival.entry(frame.lane).or_default();
        let mut departs = now;
        if let Some(micros) = (frame.bytes.len() as u64 * 1_000).checked_div(faults.bytes_per_milli) {
            let free = link.free_at.entry(frame.lane).or_default();
            departs = now.max(*free) + Duration::from_micros(micros);
            *free = departs;
            let millis = u64::try_from(departs.since(now).as_millis()).unwrap_or(u64::MAX);
            counters.most_queued = counters.most_queued.max(millis.saturating_mul(faults.bytes_per_milli));
        }
        let mut arrives = departs + faults.latency.draw(rng);
        if faults.reorder.draw(rng) {
            counters.reordered += 1;
        } else {
            arrives = arrives.max(*last);
            *last = arrives;
        }
        counters.in_flight += 1;
        let network = self.clone();
        self.executor.at(arrives, move || network.arrive(frame));
    }

    /// Lets an old frame arrive as if it had just been sent.
    fn arrive_again(&self, frame: Frame) {
        let mut state = self.state.lock();
        let receiver = state.inboxes.get(&frame.to).map_or_default(|inbox| inbox.incarnation);
        let Link { cut: false, generation, .. } = *state.link(frame.from, frame.to) else { return };
        state.counters.duplicated += 1;
        state.counters.in_flight += 1;
        drop(state);
        self.arrive(Frame { receiver, generation, ..frame });
    }

    fn arrive(&self, frame: Frame) {
        let mut state = self.state.lock();
        let state = &mut *state;
        state.counters.in_flight -= 1;
        let Frame { from, to, hash, .. } = frame;
        let link = state.link(from, to);
        let generation = link.generation;
        let faults = link.faults;
        let fate = if generation != frame.generation {
            Fate::Cut
        } else {
            match state.inboxes.get(&to) {
                None => Fate::NoReceiver,
                Some(inbox) if inbox.frames.len() >= INBOX_FRAMES => Fate::Overflowed,
                Some(inbox) if inbox.incarnation != frame.receiver && !faults.stale.draw(&mut state.rng) => {
                    Fate::NoReceiver
                }
                Some(_) => Fate::Travels,
            }
        };
        self.note(Actor::Server(to), "arrive", &[from.number(), hash, fate as u64], || {
            format!("from S{from} {hash:016x} {fate:?}")
        });
        match state.inboxes.get_mut(&to) {
            Some(inbox) if fate == Fate::Travels => {
                inbox.frames.push_back((from, frame.bytes));
                state.counters.delivered += 1;
                if let Some(waker) = inbox.waker.take() {
                    waker.wake();
                }
            }
            _ => state.counters.dropped += 1,
        }
    }

    fn note(&self, actor: Actor, kind: &'static str, numbers: &[u64], detail: impl FnOnce() -> String) {
        self.trace.note(self.executor.now(), actor, kind, numbers, detail);
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Network({:?})", self.counters())
    }
}

/// The counters of a [`Network`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NetworkCounters {
    /// Frames that servers sent.
    pub sent: u64,
    /// Bytes that servers sent.
    pub bytes: u64,
    /// Frames that arrived, including duplicates.
    pub delivered: u64,
    /// Frames that were lost: on a cut link, at random, because the receiver did not run, or because its inbox was full.
    pub dropped: u64,
    /// Frames that were duplicated.
    pub duplicated: u64,
    /// Frames that were allowed to arrive out of order.
    pub reordered: u64,
    /// Frames in flight now.
    pub in_flight: u64,
    /// Frames held now.
    pub held: u64,
    /// The largest number of bytes that waited in one lane of a link with limited bandwidth.
    pub most_queued: u64,
}

/// The [`Transport`] of one incarnation of a server.
pub struct SimTransport {
    network: Network,
    server: ServerId,
    incarnation: u64,
}

#[async_trait]
impl Transport for SimTransport {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        self.network.send((self.server, self.incarnation), to, lane, frame);
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        std::future::poll_fn(|context| {
            let mut state = self.network.state.lock();
            match state.inboxes.get_mut(&self.server) {
                Some(inbox) if inbox.incarnation == self.incarnation => match inbox.frames.pop_front() {
                    Some(frame) => Poll::Ready(Some(frame)),
                    None => {
                        inbox.waker = Some(context.waker().clone());
                        Poll::Pending
                    }
                },
                _ => Poll::Ready(None),
            }
        })
        .await
    }

    fn has_one_cluster(&self) -> bool {
        true
    }
}

impl fmt::Debug for SimTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SimTransport(S{} incarnation {})", self.server, self.incarnation)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Fate {
    Travels,
    Cut,
    Dropped,
    NoReceiver,
    Overflowed,
}

#[derive(Clone)]
struct Frame {
    from: ServerId,
    to: ServerId,
    lane: Lane,
    bytes: Bytes,
    hash: u64,
    /// The incarnation of the receiver when the frame was sent.
    receiver: u64,
    /// The generation of the link when the frame was sent.
    generation: u64,
}

struct Inbox {
    incarnation: u64,
    frames: VecDeque<(ServerId, Bytes)>,
    waker: Option<Waker>,
}

struct Link {
    faults: LinkFaults,
    cut: bool,
    impairment: Option<Impairment>,
    hold: bool,
    held: Vec<Frame>,
    /// Incremented whenever all frames in flight are lost.
    generation: u64,
    /// For each lane, the arrival time of the last frame that was not reordered.
    last_arrival: BTreeMap<Lane, Time>,
    /// For each lane, when it can transmit the next frame.
    free_at: BTreeMap<Lane, Time>,
    shared: SharedLane<Frame>,
}

impl Link {
    fn new(faults: LinkFaults) -> Self {
        Self {
            faults,
            cut: false,
            impairment: None,
            hold: false,
            held: Vec::new(),
            generation: 0,
            last_arrival: BTreeMap::new(),
            free_at: BTreeMap::new(),
            shared: SharedLane::new(),
        }
    }

    /// Sets the faults. If the bandwidth changes, all frames in flight are lost, as on a new link.
    fn set_faults(&mut self, faults: LinkFaults) {
        if self.faults.bytes_per_milli != faults.bytes_per_milli {
            self.generation += 1;
            self.free_at.clear();
            self.last_arrival.clear();
        }
        self.faults = faults;
    }
}

struct NetworkState {
    rng: SeededRng,
    incarnations: u64,
    inboxes: BTreeMap<ServerId, Inbox>,
    links: BTreeMap<(ServerId, ServerId), Link>,
    defaults: LinkFaults,
    counters: NetworkCounters,
    planned_fault: Option<PlannedFault>,
    /// The server id and incarnation of a process that a planned fault is about to crash. Any further frames that it
    /// sends are dropped.
    muted: Option<(ServerId, u64)>,
    /// The frames that each recorded server has sent, with their times.
    recordings: BTreeMap<ServerId, Vec<(Time, Frame)>>,
    /// The length above which servers split their frames.
    max_len: Option<usize>,
    /// The bandwidth of each link's bulk lane, if its frames share it.
    shared_bytes_per_milli: Option<u64>,
}

/// A fault that is planned for one frame.
struct PlannedFault {
    frame: u64,
    fault: FrameFault,
    crash: Box<dyn FnOnce(ServerId) + Send>,
}

impl NetworkState {
    fn link(&mut self, from: ServerId, to: ServerId) -> &mut Link {
        self.links.entry((from, to)).or_insert_with(|| Link::new(self.defaults))
    }
}

#[cfg(test)]
mod tests;

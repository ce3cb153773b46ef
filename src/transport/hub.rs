use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::Transport;
use super::queue::FrameQueue;
use crate::types::{ClusterId, Lane, ServerId};

/// An in-memory network for servers in one process: for tests, examples, and services that run a single-server ensemble.
///
/// Frames arrive at once, in order within each lane, and never twice. A receiver queues up to 1,024 urgent frames
/// (4 MiB) and 100,000 bulk frames (64 MiB) of each sender; further frames are dropped. Clones share the same network.
#[derive(Clone)]
pub struct Hub {
    shared: Arc<HubShared>,
}

struct HubShared {
    cluster: ClusterId,
    network: Mutex<Network>,
    dropped: AtomicU64,
}

#[derive(Default)]
struct Network {
    servers: BTreeMap<ServerId, Arc<FrameQueue>>,
    /// Pairs of servers whose link is cut, the smaller id first.
    cut: BTreeSet<(ServerId, ServerId)>,
}

impl Hub {
    /// Creates the network of an ensemble, without servers.
    #[must_use]
    pub fn new(cluster: ClusterId) -> Self {
        let shared = HubShared { cluster, network: Mutex::default(), dropped: AtomicU64::new(0) };
        Self { shared: Arc::new(shared) }
    }

    /// Returns the ensemble that this network belongs to.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.shared.cluster
    }

    /// Connects a server to all others. Joining again with the same id acts as a restart: the previous transport is closed,
    /// and the frames queued in it are lost.
    #[must_use]
    pub fn join(&self, server: ServerId) -> HubTransport {
        let inbox = Arc::new(FrameQueue::default());
        let older = self.lock().servers.insert(server, Arc::clone(&inbox));
        if let Some(older) = older {
            older.close();
        }
        HubTransport { hub: self.clone(), server, inbox }
    }

    /// Cuts the link between two servers, in both directions. Frames that have already arrived can still be received.
    pub fn disconnect(&self, one: ServerId, other: ServerId) {
        self.lock().cut.insert(pair(one, other));
    }

    /// Repairs the link between two servers. Frames that were sent while the link was cut are lost.
    pub fn reconnect(&self, one: ServerId, other: ServerId) {
        self.lock().cut.remove(&pair(one, other));
    }

    /// Returns how many frames were dropped so far, because a queue was full, a link was cut or there was no receiver.
    #[cfg(test)]
    pub(crate) fn dropped(&self) -> u64 {
        self.shared.dropped.load(Ordering::Relaxed)
    }

    fn deliver(&self, sender: &HubTransport, to: ServerId, lane: Lane, frame: Bytes) -> bool {
        if sender.inbox.is_closed() || to == sender.server {
            return false;
        }
        let receiver = {
            let network = self.lock();
            if network.cut.contains(&pair(sender.server, to)) {
                return false;
            }
            network.servers.get(&to).map(Arc::clone)
        };
        receiver.is_some_and(|inbox| inbox.offer(sender.server, lane, frame))
    }

    fn leave(&self, server: ServerId, inbox: &Arc<FrameQueue>) {
        inbox.close();
        let mut network = self.lock();
        // After a restart the server id belongs to the newer transport.
        if network.servers.get(&server).is_some_and(|current| Arc::ptr_eq(current, inbox)) {
            network.servers.remove(&server);
        }
    }

    fn lock(&self) -> MutexGuard<'_, Network> {
        self.shared.network.lock()
    }
}

impl fmt::Debug for Hub {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let network = self.lock();
        f.debug_struct("Hub")
            .field("cluster", &self.shared.cluster)
            .field("servers", &network.servers.keys().collect::<Vec<_>>())
            .field("cut", &network.cut)
            .finish()
    }
}

/// The transport of one server in a [`Hub`]. Dropping it acts like a crash of the server: from then on, frames to it are lost.
/// Frames to the server itself, or to a server that has not joined, are dropped.
#[derive(Debug)]
pub struct HubTransport {
    hub: Hub,
    server: ServerId,
    inbox: Arc<FrameQueue>,
}

impl HubTransport {
    /// Returns the server that this transport belongs to.
    #[must_use]
    pub fn server(&self) -> ServerId {
        self.server
    }
}

#[async_trait]
impl Transport for HubTransport {
    fn send(&self, to: ServerId, lane: Lane, frame: Bytes) {
        if !self.hub.deliver(self, to, lane, frame) {
            self.hub.shared.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    async fn recv(&self) -> Option<(ServerId, Bytes)> {
        self.inbox.recv().await
    }

    fn has_one_cluster(&self) -> bool {
        true
    }
}

impl Drop for HubTransport {
    fn drop(&mut self) {
        self.hub.leave(self.server, &self.inbox);
    }
}

fn pair(one: ServerId, other: ServerId) -> (ServerId, ServerId) {
    if one <= other { (one, other) } else { (other, one) }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use futures::executor::block_on;

    use super::*;
    use crate::transport::queue::{BULK, URGENT};

    const ONE: ServerId = ServerId::new(1);
    const TWO: ServerId = ServerId::new(2);
    const THREE: ServerId = ServerId::new(3);

    #[derive(Default)]
    struct Woken(std::sync::atomic::AtomicBool);

    impl std::task::Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    fn hub() -> Hub {
        Hub::new(ClusterId::new(7))
    }

    fn frame(number: usize) -> Bytes {
        Bytes::from(number.to_string())
    }

    /// Receives all frames that have arrived, in order.
    fn drain(transport: &HubTransport) -> Vec<(ServerId, Bytes)> {
        std::iter::from_fn(|| transport.recv().now_or_never().flatten()).collect()
    }

    #[test]
    fn frame_arrives_with_the_id_of_its_sender() {
        let hub = hub();
        let one = hub.join(ONE);
        let two = hub.join(TWO);
        one.send(TWO, Lane::Bulk, frame(5));
        assert_eq!(block_on(two.recv()), Some((ONE, frame(5))));
        assert_eq!(drain(&one), []);
    }

    #[test]
    fn frame_wakes_a_waiting_receiver() {
        let hub = hub();
        let one = hub.join(ONE);
        let two = hub.join(TWO);
        let sender = std::thread::spawn(move || {
            for number in 0..1000 {
                one.send(TWO, Lane::Bulk, frame(number));
            }
            one
        });
        let received: Vec<_> = (0..1000).filter_map(|_| block_on(two.recv())).collect();
        assert_eq!(received, (0..1000).map(|number| (ONE, frame(number))).collect::<Vec<_>>());
        drop(sender.join());
    }

    #[test]
    fn dropping_recv_loses_no_frame_and_no_wake_up() {
        let hub = hub();
        let one = hub.join(ONE);
        let two = hub.join(TWO);
        let mut impatient = two.recv();
        let mut patient = two.recv();
        let woken = Arc::new(Woken::default());
        let waker = std::task::Waker::from(Arc::clone(&woken));
        assert!(
            impatient.poll_unpin(&mut std::task::Context::from_waker(std::task::Waker::noop())).is_pending()
        );
        assert!(patient.poll_unpin(&mut std::task::Context::from_waker(&waker)).is_pending());
        one.send(TWO, Lane::Bulk, frame(1));
        drop(impatient);
        assert!(woken.0.load(Ordering::Relaxed));
        assert_eq!(block_on(patient), Some((ONE, frame(1))));
    }

    #[test]
    fn urgent_frames_are_received_first_and_each_lane_in_order() {
        let hub = hub();
        let one = hub.join(ONE);
        let two = hub.join(TWO);
        for (lane, number) in [(Lane::Bulk, 1), (Lane::Urgent, 2), (Lane::Bulk, 3), (Lane::Urgent, 4)] {
            one.send(TWO, lane, frame(number));
        }
        let order: Vec<_> = drain(&two).into_iter().map(|(_, frame)| frame).collect();
        assert_eq!(order, [frame(2), frame(4), frame(1), frame(3)]);
    }

    #[test]
    fn flooding_sender_loses_only_its_own_frames() {
        let hub = hub();
        let one = hub.join(ONE);
        let two = hub.join(TWO);
        let three = hub.join(THREE);
        for number in 0..URGENT.frames + 10 {
            one.send(TWO, Lane::Urgent, frame(number));
        }
        three.send(TWO, Lane::Urgent, frame(1));
        one.send(TWO, Lane::Bulk, frame(2));
        let received = drain(&two);
        assert_eq!(hub.dropped(), 10);
        assert_eq!(received.len(), URGENT.frames + 2);
        assert_eq!(received[URGENT.frames - 1], (ONE, frame(URGENT.frames - 1)));
        assert_eq!(received[URGENT.frames], (THREE, frame(1)));
        assert_eq!(received[URGENT.frames + 1], (ONE, frame(2)));
        one.send(TWO, Lane::Urgent, frame(3));
        assert_eq!(drain(&two), [(ONE, frame(3))]);
    }

    #[test]
    fn empty_lane_accepts_a_frame_beyond_the_byte_limit() {
        let hub = hub();
        let one = hub.join(ONE);
        let two = hub.join(TWO);
        let large = Bytes::from(vec![0; BULK.bytes + 1]);
        one.send(TWO, Lane::Bulk, large.clone());
        one.send(TWO, Lane::Bulk, frame(1));
        assert_eq!(drain(&two), [(ONE, large)]);
        assert_eq!(hub.dropped(), 1);
    }

    #[test]
    fn a_cut_link_loses_frames_in_both_directions_until_it_is_repaired() {
        let hub = hub();
        let one = hub.join(ONE);
        let two = hub.join(TWO);
        let three = hub.join(THREE);
        one.send(TWO, Lane::Bulk, frame(0));
        hub.disconnect(TWO, ONE);
        one.send(TWO, Lane::Urgent, frame(1));
        two.send(ONE, Lane::Bulk, frame(2));
        three.send(TWO, Lane::Bulk, frame(3));
        assert_eq!(drain(&two), [(ONE, frame(0)), (THREE, frame(3))]);
        assert_eq!(drain(&one), []);
        hub.reconnect(ONE, TWO);
        one.send(TWO, Lane::Urgent, frame(4));
        assert_eq!(drain(&two), [(ONE, frame(4))]);
        assert_eq!(hub.dropped(), 2);
    }

    #[test]
    fn a_server_that_joins_again_replaces_its_older_transport() {
        let hub = hub();
        let one = hub.join(ONE);
        let older = hub.join(TWO);
        one.send(TWO, Lane::Bulk, frame(1));
        let newer = hub.join(TWO);
        assert_eq!(block_on(older.recv()), None);
        older.send(ONE, Lane::Bulk, frame(2));
        drop(older);
        one.send(TWO, Lane::Bulk, frame(3));
        newer.send(ONE, Lane::Bulk, frame(4));
        assert_eq!(drain(&newer), [(ONE, frame(3))]);
        assert_eq!(drain(&one), [(TWO, frame(4))]);
    }

    #[test]
    fn a_waiting_receive_ends_when_the_server_joins_again() {
        let hub = hub();
        let older = hub.join(ONE);
        let waiting = std::thread::spawn(move || block_on(older.recv()));
        let _newer = hub.join(ONE);
        assert_eq!(waiting.join().unwrap(), None);
    }

    #[test]
    fn frames_to_absent_servers_and_to_oneself_are_dropped() {
        let hub = hub();
        let one = hub.join(ONE);
        let two = hub.join(TWO);
        drop(two);
        one.send(ONE, Lane::Bulk, frame(1));
        one.send(TWO, Lane::Bulk, frame(2));
        one.send(THREE, Lane::Urgent, frame(3));
        assert_eq!(drain(&one), []);
        assert_eq!(hub.dropped(), 3);
    }
}

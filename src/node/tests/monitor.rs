//! Tests of the calls that a `Monitor` receives.

use futures::executor::block_on;

use super::*;
use crate::types::{LeadershipId, LogEntry, LogOp, WriteBatch};

/// Records the commit point reported by the last call of `Monitor::turn`.
#[derive(Default)]
struct LastCommit(Mutex<Zxid>);

impl Monitor for LastCommit {
    fn input(&self, _now: Now, _input: &Input) {}

    fn output(&self, _now: Now, _output: &Output) {}

    fn turn(&self, _now: Now, status: &Status) {
        *self.0.lock() = status.committed;
    }
}

#[test]
fn monitor_sees_the_turn_in_which_the_peer_halts() {
    let epoch = Epoch::new(1);
    let storage = MemoryStorage::default();
    let zxid = Zxid::new(epoch, 1);
    let undecodable = LogEntry { zxid, leadership: LeadershipId::new(1), payload: Bytes::from_static(b"?") };
    let ops = vec![LogOp::AcceptedEpoch(epoch), LogOp::Append(vec![undecodable]), LogOp::CurrentEpoch(epoch)];
    block_on(storage.recover()).unwrap();
    block_on(storage.write(WriteBatch { ops })).unwrap();

    let monitor = Arc::new(LastCommit::default());
    let transport = Arc::new(Hub::new(ClusterId::new(1)).join(ServerId::new(1)));
    let clock = Arc::new(ManualClock::default());
    let (_node, driver) =
        Node::start_monitored(config(), transport, Arc::new(storage), clock, Arc::clone(&monitor) as _)
            .unwrap();
    assert!(block_on(driver).is_err());
    assert_eq!(*monitor.0.lock(), zxid);
}

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use futures::executor::block_on;
use parking_lot::Mutex;

use super::*;
use crate::transport::{Hub, HubTransport};
use crate::types::ClusterId;

/// A hub whose transports are wrapped by a function.
struct WrappedHub<F>(Hub, F);

#[async_trait]
impl<F: Fn(HubTransport) -> Box<dyn Transport> + Send + Sync> TestNetwork for WrappedHub<F> {
    async fn start(&self, server: ServerId) -> Box<dyn Transport> {
        self.1(self.0.join(server))
    }

    async fn pause(&self) {}
}

fn check_wrapped(wrap: impl Fn(HubTransport) -> Box<dyn Transport> + Send + Sync) -> Result<(), Violation> {
    block_on(check(&WrappedHub(Hub::new(ClusterId::new(1)), wrap)))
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
    assert_eq!(check_wrapped(|end| Box::new(end)), Ok(()));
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
    assert_eq!(check_wrapped(wrap), Ok(()));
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
            if let Some(frame) = hoarded { Some((ONE, frame)) } else { self.0.recv().await }
        }
    }

    let queue = Arc::default();
    let wrap = |end| -> Box<dyn Transport> { Box::new(Hoarder(end, Arc::clone(&queue))) };
    assert_eq!(check_wrapped(wrap), Err(Violation::Unbounded { frames: BURST }));
}

#[test]
fn wrong_senders_are_a_violation() {
    let wrap = |end| -> Box<dyn Transport> { Box::new(ChangedRecv(end, |_, frame| Some((ABSENT, frame)))) };
    assert_eq!(check_wrapped(wrap), Err(Violation::WrongSender { from: ONE, claimed: ABSENT }));
}

#[test]
fn misdirected_frames_are_a_violation() {
    let wrap = |end| -> Box<dyn Transport> {
        Box::new(ChangedSend(end, |end: &HubTransport, _, lane, frame| end.send(TWO, lane, frame)))
    };
    assert!(matches!(
        check_wrapped(wrap),
        Err(Violation::Damaged { at: TWO, .. } | Violation::NeverArrived { .. })
    ));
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
    let never = Violation::NeverArrived { from: ONE, to: TWO, when: "after server 2 was removed and added" };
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

//! Uses one transport as a server does: it keeps the future of `recv`, and polls that only after a wake.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::{Transport, Violation};
use crate::codec;
use crate::types::{Lane, ServerId};

/// How often in a row a future is polled that wakes itself.
const MAX_YIELDS: usize = 16;

/// Identifies a frame of the suite. It is sent inside the frame.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Label {
    pub(super) from: ServerId,
    pub(super) to: ServerId,
    pub(super) lane: Lane,
    pub(super) number: u64,
}

pub(super) struct Probe {
    pub(super) id: ServerId,
    pub(super) transport: Arc<dyn Transport>,
    receiving: Mutex<Option<Receiving>>,
    gone: Mutex<BoxFuture<'static, ServerId>>,
}

struct Receiving {
    future: BoxFuture<'static, Option<(ServerId, Bytes)>>,
    woken: Arc<Flag>,
}

struct Flag(AtomicBool);

impl Label {
    pub(super) fn frame(self, len: usize) -> Bytes {
        // All lengths in the suite are below the limit of the codec.
        codec::encode_frame(&(self.from, self.to, self.lane, self.number, content(len))).unwrap_or_default()
    }
}

impl Probe {
    pub(super) fn new(id: ServerId, transport: Arc<dyn Transport>) -> Self {
        let watched = Arc::clone(&transport);
        let gone = Mutex::new(async move { watched.next_gone().await }.boxed());
        Self { id, transport, receiving: Mutex::default(), gone }
    }

    pub(super) fn send(&self, label: Label, frame: &Bytes, times: usize) {
        for _ in 0..times {
            self.transport.send(label.to, label.lane, frame.clone());
        }
    }

    /// Returns the next frame that has arrived, if there is one.
    pub(super) fn poll(&self) -> Result<Option<Label>, Violation> {
        self.poll_at_most(MAX_YIELDS)
    }

    /// Like `poll`, but drops the future if it is still pending after this many polls.
    pub(super) fn poll_and_cancel(&self, polls: usize) -> Result<Option<Label>, Violation> {
        let arrived = self.poll_at_most(polls);
        *self.receiving.lock() = None;
        arrived
    }

    /// Like `poll`, without waiting for a wake.
    pub(super) fn poll_unwoken(&self) -> Result<Option<Label>, Violation> {
        if let Some(receiving) = &*self.receiving.lock() {
            receiving.woken.wake_by_ref();
        }
        self.poll()
    }

    /// Reads what has arrived. Returns whether that includes `label`.
    pub(super) fn finds(&self, label: Label) -> Result<bool, Violation> {
        let mut is_found = false;
        while let Some(arrived) = self.poll()? {
            is_found |= arrived == label;
        }
        Ok(is_found)
    }

    pub(super) fn check_none_is_gone(&self) -> Result<(), Violation> {
        self.gone.lock().as_mut().now_or_never().map_or(Ok(()), |server| Err(Violation::FalselyGone(server)))
    }

    fn poll_at_most(&self, polls: usize) -> Result<Option<Label>, Violation> {
        let mut receiving = self.receiving.lock();
        let Receiving { future, woken } = receiving.get_or_insert_with(|| {
            let transport = Arc::clone(&self.transport);
            Receiving {
                future: async move { transport.recv().await }.boxed(),
                woken: Arc::new(Flag(true.into())),
            }
        });
        let waker = Waker::from(Arc::clone(woken));
        let mut due = (0..polls).take_while(|_| woken.0.swap(false, Ordering::SeqCst));
        let received = due.find_map(|_| match future.poll_unpin(&mut Context::from_waker(&waker)) {
            Poll::Ready(received) => Some(received),
            Poll::Pending => None,
        });
        let Some(received) = received else { return Ok(None) };
        *receiving = None;
        let (claimed, frame) = received.ok_or(Violation::Ended(self.id))?;
        match codec::decode_frame::<(_, _, _, _, Bytes)>(&frame) {
            Ok((from, to, ..)) if to == self.id && from != claimed => {
                Err(Violation::WrongSender { from, claimed })
            }
            Ok((from, to, lane, number, _)) if to == self.id => Ok(Some(Label { from, to, lane, number })),
            _ => Err(Violation::Damaged { at: self.id, len: frame.len() }),
        }
    }
}

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

/// Returns bytes whose period is a prime, so that the frame's checksum notices pieces in the wrong order.
fn content(len: usize) -> Bytes {
    Bytes::from(Vec::from_iter(0..251).repeat(len / 251 + 1)).slice(..len)
}

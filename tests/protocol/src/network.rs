//! A network that delivers nothing by itself. It keeps every message, so that any of them can arrive again at any time.

use std::collections::{BTreeMap, VecDeque};

use quorate::Lane;
use quorate::peer::Message;

use crate::message::Kind;

/// One lane from one server to another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Channel {
    pub from: usize,
    pub to: usize,
    pub lane: Lane,
}

/// The name of a message. Unlike an index, it usually names an equivalent message after earlier steps were removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MessageName {
    pub from: usize,
    pub to: usize,
    pub kind: Kind,
    /// The number of newer messages with the same sender, receiver and kind.
    pub age: usize,
}

pub struct Envelope {
    pub channel: Channel,
    pub kind: Kind,
    message: Message,
}

#[derive(Default)]
pub struct Network {
    /// All messages, in the order in which they were sent. The other fields hold indexes into this list.
    sent: Vec<Envelope>,
    by_kind: BTreeMap<(usize, usize, Kind), Vec<usize>>,
    /// The messages that the scheduler has neither delivered nor dropped. No queue is empty.
    in_flight: BTreeMap<Channel, VecDeque<usize>>,
}

impl Network {
    pub fn send(&mut self, channel: Channel, message: Message) {
        let kind = Kind::of(&message);
        self.by_kind.entry((channel.from, channel.to, kind)).or_default().push(self.sent.len());
        self.in_flight.entry(channel).or_default().push_back(self.sent.len());
        self.sent.push(Envelope { channel, kind, message });
    }

    /// Removes a message from those in flight, and returns its name. The oldest message has the position 0.
    pub fn take(&mut self, channel: Channel, position: usize) -> MessageName {
        let queue = self.in_flight.get_mut(&channel).expect("the channel is busy");
        let index = queue.remove(position % queue.len()).expect("the position is in range");
        if queue.is_empty() {
            self.in_flight.remove(&channel);
        }
        self.name(index)
    }

    pub fn drop_all_in_flight(&mut self) {
        self.in_flight.clear();
    }

    pub fn busy_channels(&self) -> impl Iterator<Item = Channel> {
        self.in_flight.keys().copied()
    }

    pub fn sent(&self) -> &[Envelope] {
        &self.sent
    }

    /// Returns the current name of the message with this index in [`sent`](Self::sent).
    pub fn name(&self, index: usize) -> MessageName {
        let Envelope { channel: Channel { from, to, .. }, kind, .. } = self.sent[index];
        let similar = &self.by_kind[&(from, to, kind)];
        let age = similar.len() - similar.partition_point(|other| *other <= index);
        MessageName { from, to, kind, age }
    }

    pub fn find(&self, name: MessageName) -> Option<&Message> {
        let index = self.by_kind.get(&(name.from, name.to, name.kind))?.iter().nth_back(name.age)?;
        Some(&self.sent[*index].message)
    }
}

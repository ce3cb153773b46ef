use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Deserialize as _;

use quorate::peer::{self, Status};
use quorate::types::{ServerId, Time, Zxid};

use super::faults::Faults;
use crate::env::report::hash_value;
use crate::env::wording::DETAILS_SEPARATOR;
use crate::env::wording::values::shortened;
use crate::{Actor, Fault, TraceEvent};

/// The content of a page, extracted from the events of a trace: messages, roles, disk writes and faults.
#[derive(Default)]
pub(super) struct Story {
    pub(super) messages: Vec<Message>,
    pub(super) states: Vec<ServerPeriod>,
    pub(super) marks: Vec<Mark>,
    pub(super) disk_writes: Vec<DiskWrite>,
    pub(super) faults: Faults,
    pending: Pending,
}

/// A message between two servers, or between a client and a server.
pub(super) struct Message {
    pub(super) from: Actor,
    pub(super) to: Actor,
    pub(super) sent: Time,
    /// `None` while the message is in flight.
    pub(super) ended: Option<Time>,
    pub(super) fate: Fate,
    pub(super) kind: String,
    pub(super) summary: String,
    pub(super) details: String,
    /// The sequence number of the event in the trace.
    pub(super) number: u64,
}

/// What happened to a message. The discriminants are the codes used in the trace.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    Arrived = 0,
    Cut = 1,
    Dropped = 2,
    NoReceiver = 3,
    Overflowed = 4,
}

/// The state of a server from `at` on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct ServerPeriod {
    pub(super) server: ServerId,
    pub(super) at: Time,
    pub(super) role: Role,
    pub(super) leader: Option<ServerId>,
    pub(super) serving: bool,
    pub(super) epoch: u64,
    pub(super) logged: Zxid,
    pub(super) committed: Zxid,
    pub(super) applied: Zxid,
}

/// The role of a server, as the page shows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Looking = 0,
    Following = 1,
    Leading = 2,
    Observing = 3,
    Down = 4,
    Starting = 5,
}

/// An event at one point in time.
pub(super) struct Mark {
    pub(super) actor: Actor,
    pub(super) at: Time,
    pub(super) kind: String,
    pub(super) text: String,
    pub(super) number: u64,
}

/// A write to a disk.
pub(super) struct DiskWrite {
    pub(super) server: ServerId,
    pub(super) began: Time,
    pub(super) ended: Option<Time>,
    pub(super) what: String,
}

/// Messages, states and disk writes that later events may complete.
#[derive(Default)]
struct Pending {
    /// The text of the message that a server is about to send to another.
    last_message: BTreeMap<(Actor, ServerId), String>,
    /// The messages in flight, by sender, receiver and hash, oldest first.
    in_flight: BTreeMap<(ServerId, ServerId, u64), Vec<usize>>,
    /// The last message sent for each sender, receiver and hash. Used to show duplicates that the network creates.
    last: BTreeMap<(ServerId, ServerId, u64), usize>,
    states: BTreeMap<ServerId, ServerPeriod>,
    disk_writes: BTreeMap<ServerId, usize>,
    /// The server to which each client process last tried to connect.
    attached: BTreeMap<u64, ServerId>,
}

impl Story {
    /// Reads events, which must be in order.
    pub(super) fn read(events: &[TraceEvent], on_hosts: &BTreeSet<Actor>) -> Self {
        let mut story = Self::default();
        for event in events {
            match event.actor {
                _ if event.kind == "note" => story.mark(event, "Note", &event.detail),
                Actor::Server(server)
                    if on_hosts.contains(&event.actor) && matches!(event.kind, "says" | "hears") =>
                {
                    story.read_message_on_host(server, event);
                }
                Actor::Server(server) => story.read_server(server, event),
                Actor::Client(client) => story.read_client(client, event),
                Actor::World => story.read_world(event),
            }
        }
        let end = events.last().map_or(Time::ZERO, |event| event.at);
        for message in
            story.messages.iter_mut().filter(|it| it.ended.is_none() && on_hosts.contains(&it.from))
        {
            if end.since(message.sent) > Duration::from_millis(100) {
                message.ended = Some(message.sent);
                message.fate = Fate::NoReceiver;
            }
        }
        story
    }

    /// Between hosts, the trace has no frames. So a message is matched with the latest one of the same text.
    fn read_message_on_host(&mut self, server: ServerId, event: &TraceEvent) {
        let (Some(&other), Some((_, text))) = (event.numbers.first(), event.detail.split_once(": ")) else {
            return;
        };
        let frame =
            TraceEvent { numbers: vec![other, hash_value(&text), Fate::Arrived as u64], ..event.clone() };
        if event.kind == "says" {
            self.pending.in_flight.remove(&(server, ServerId::new(other), hash_value(&text)));
            self.read_server(server, event);
            self.read_send(server, &frame);
        } else {
            self.read_arrival(server, &frame);
        }
    }

    fn read_server(&mut self, server: ServerId, event: &TraceEvent) {
        let first = event.numbers.first().copied().unwrap_or_default();
        match event.kind {
            "says" => {
                let message = event.detail.split_once(": ").map_or_default(|(_, message)| message);
                self.pending.last_message.insert((event.actor, ServerId::new(first)), message.to_owned());
            }
            "send" => self.read_send(server, event),
            "arrive" => self.read_arrival(server, event),
            "turn" => {
                if let Some(status) = &event.status {
                    self.read_status(event.at, status);
                }
            }
            "write" => {
                self.pending.disk_writes.insert(server, self.disk_writes.len());
                let what = event.detail.clone();
                self.disk_writes.push(DiskWrite { server, began: event.at, ended: None, what });
            }
            "wrote" => {
                let write = self
                    .pending
                    .disk_writes
                    .remove(&server)
                    .and_then(|index| self.disk_writes.get_mut(index));
                if let Some(write) = write {
                    write.ended = Some(event.at);
                    if event.detail != "done" {
                        write.what = format!("{}: {}", write.what, event.detail);
                    }
                }
                if event.detail != "done" {
                    self.mark(event, "WriteFailed", &format!("failed to write: {}", event.detail));
                }
            }
            "start" => {
                self.change(server, event.at, |state| state.role = Role::Starting);
                self.mark(event, "Started", "starts");
            }
            "down" => {
                self.pending.disk_writes.remove(&server);
                self.change(server, event.at, |state| {
                    state.role = Role::Down;
                    state.serving = false;
                });
                self.mark(event, "Down", "is down");
            }
            "recovered" => {
                self.mark(event, "Recovered", &format!("recovered from its disk: {}", event.detail))
            }
            "ended" => self.mark(event, "Ended", &format!("stops by itself: {}", event.detail)),
            "unopened" => self.mark(event, "Unopened", &format!("cannot open its storage: {}", event.detail)),
            "event" => {
                let (kind, text) = event.detail.split_once(' ').unwrap_or((&event.detail, ""));
                self.mark(event, kind, text);
            }
            _ => {}
        }
    }

    fn read_send(&mut self, from: ServerId, event: &TraceEvent) {
        let [to, hash, fate] = event.numbers[..] else { return };
        let to = ServerId::new(to);
        // The monitor sees all messages but those of a server that has no peer yet.
        let message = self.pending.last_message.remove(&(event.actor, to));
        let message = message.unwrap_or_else(|| "Vote for nobody, while it loads its data".to_owned());
        let (summary, details) = message.split_once(DETAILS_SEPARATOR).unwrap_or((&message, ""));
        let (kind, summary) = summary.split_once(' ').unwrap_or((summary, ""));
        let fate = Fate::from_number(fate);
        if fate == Fate::Arrived {
            let index = self.messages.len();
            self.pending.in_flight.entry((from, to, hash)).or_default().push(index);
            self.pending.last.insert((from, to, hash), index);
        }
        self.messages.push(Message {
            from: event.actor,
            to: Actor::Server(to),
            sent: event.at,
            ended: (fate != Fate::Arrived).then_some(event.at),
            fate,
            kind: kind.to_owned(),
            summary: summary.to_owned(),
            details: details.to_owned(),
            number: event.number,
        });
    }

    fn read_arrival(&mut self, to: ServerId, event: &TraceEvent) {
        let [from, hash, fate] = event.numbers[..] else { return };
        let key = (ServerId::new(from), to, hash);
        let in_flight = self.pending.in_flight.get_mut(&key).filter(|indices| !indices.is_empty());
        let (index, copy) = match in_flight.map(|indices| indices.remove(0)) {
            Some(index) => (Some(index), false),
            None => (self.pending.last.get(&key).copied(), true),
        };
        let Some(message) = index.and_then(|index| self.messages.get_mut(index)) else { return };
        let fate = Fate::from_number(fate);
        if copy {
            let copy = Message {
                kind: message.kind.clone(),
                summary: format!("{} (a copy made by the network)", message.summary),
                details: message.details.clone(),
                ended: Some(event.at),
                fate,
                ..*message
            };
            self.messages.push(copy);
        } else {
            message.ended = Some(event.at);
            message.fate = fate;
        }
    }

    fn read_status(&mut self, at: Time, status: &Status) {
        self.change(status.server, at, |state| {
            state.role = match status.role {
                peer::Role::Looking => Role::Looking,
                peer::Role::Following => Role::Following,
                peer::Role::Leading => Role::Leading,
                peer::Role::Observing => Role::Observing,
            };
            state.leader = status.leader;
            state.serving = status.serving;
            state.epoch = u64::from(status.epoch.number());
            state.logged = status.logged;
            state.committed = status.committed;
            state.applied = status.applied;
        });
    }

    fn change(&mut self, server: ServerId, at: Time, change: impl FnOnce(&mut ServerPeriod)) {
        let unknown = ServerPeriod {
            server,
            at,
            role: Role::Down,
            leader: None,
            serving: false,
            epoch: 0,
            logged: Zxid::ZERO,
            committed: Zxid::ZERO,
            applied: Zxid::ZERO,
        };
        let before = self.pending.states.get(&server).copied();
        let mut state = ServerPeriod { at, ..before.unwrap_or(unknown) };
        change(&mut state);
        if before.is_none_or(|before| ServerPeriod { at, ..before } != state) {
            self.pending.states.insert(server, state);
            self.states.push(state);
        }
    }

    fn read_client(&mut self, client: u64, event: &TraceEvent) {
        match event.kind {
            "open" => {
                if let [server, reached] = event.numbers[..] {
                    let server = ServerId::new(server);
                    self.pending.attached.insert(client, server);
                    let fate = if reached == 1 { Fate::Arrived } else { Fate::NoReceiver };
                    self.add_client_message(
                        event,
                        (event.actor, Actor::Server(server)),
                        fate,
                        "Connect",
                        "requests a session",
                        "",
                    );
                }
            }
            "request" => {
                if let Some(server) = self.pending.attached.get(&client).copied() {
                    let lanes = (event.actor, Actor::Server(server));
                    self.add_client_message(
                        event,
                        lanes,
                        Fate::Arrived,
                        "Request",
                        &shortened(&event.detail),
                        &event.detail,
                    );
                }
            }
            "delivery" => {
                let delivery = event.detail.strip_prefix("from S").and_then(|rest| rest.split_once(' '));
                let Some((server, delivery)) = delivery else { return };
                let Ok(server) = server.parse().map(ServerId::new) else { return };
                let kind = match delivery.split(['(', ' ']).next().unwrap_or_default() {
                    "Connected" => "Attached",
                    "Watch" => "WatchEvent",
                    "Closed" => "Detached",
                    _ => "Reply",
                };
                let lanes = (Actor::Server(server), event.actor);
                self.add_client_message(event, lanes, Fate::Arrived, kind, &shortened(delivery), delivery);
            }
            _ => {}
        }
    }

    /// Adds a message between a client and a server. The trace records only its arrival.
    fn add_client_message(
        &mut self,
        event: &TraceEvent,
        (from, to): (Actor, Actor),
        fate: Fate,
        kind: &str,
        summary: &str,
        details: &str,
    ) {
        self.messages.push(Message {
            from,
            to,
            sent: event.at,
            ended: Some(event.at),
            fate,
            kind: kind.to_owned(),
            summary: summary.to_owned(),
            details: details.to_owned(),
            number: event.number,
        });
    }

    fn read_world(&mut self, event: &TraceEvent) {
        match event.kind {
            "fault" => {
                // For some faults, the detail is free text that does not parse as a `Fault`. Such faults are skipped. See
                // `SimServer::power_loss` for an example.
                let fault = toml::de::ValueDeserializer::parse(&event.detail).and_then(Fault::deserialize);
                if let Ok(fault) = fault {
                    self.faults.add(event.at, fault);
                }
            }
            "heal" => {
                self.faults.heal(event.at, &event.detail);
                let core = event.detail.trim_matches(['[', ']']);
                let text = format!("the faults end; servers {core} are healed and must recover");
                self.mark(event, "Healed", &text);
            }
            _ => {}
        }
    }

    fn mark(&mut self, event: &TraceEvent, kind: &str, text: &str) {
        let actor = event.actor;
        let at = event.at;
        let number = event.number;
        self.marks.push(Mark { actor, at, kind: kind.to_owned(), text: text.to_owned(), number });
    }
}

impl Fate {
    fn from_number(number: u64) -> Self {
        match number {
            0 => Self::Arrived,
            1 => Self::Cut,
            2 => Self::Dropped,
            3 => Self::NoReceiver,
            _ => Self::Overflowed,
        }
    }
}

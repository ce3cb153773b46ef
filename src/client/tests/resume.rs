//! Tests persistent watches against a naive model. No matter when connections break, each reader receives every event
//! exactly once and in order, from the start of its watch.

use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use proptest::prelude::*;

use super::super::WatchItem;
use super::super::mailbox::Mailbox;
use super::super::queued_call::{Operation, QueuedCall, WatchStart};
use super::super::session::{ClientSession, DriverAction};
use super::super::subscription::Subscription;
use super::world::{event, zxid};

use crate::peer::{Answer, Connected, Reply, Request, WatchRequest};
use crate::types::{ClientId, Password, SessionId, Time, WatchEvent, WatchEventKind, WatchMode, Zxid};

#[derive(Clone, Debug)]
enum Step {
    /// The next transaction is committed, with this number of events.
    Commit(usize),
    /// Like `Commit`, but the connection breaks after the first `arrived` events.
    BreakWithin { events: usize, arrived: usize },
    /// The server handles and answers the next request.
    Answer,
    /// The client sends all its queued requests.
    Send,
    /// The connection breaks, and the client connects again.
    Break,
    /// A new reader subscribes. Its watch starts this many transactions in the past, or now if `None`.
    Subscribe(Option<u32>),
    /// The client sends a heartbeat, which is answered before all waiting requests.
    Heartbeat,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (1..4_usize).prop_map(Step::Commit),
        1 => (2..4_usize, 0..3_usize).prop_map(|(events, arrived)| Step::BreakWithin { events, arrived }),
        5 => Just(Step::Answer),
        5 => Just(Step::Send),
        1 => Just(Step::Break),
        1 => proptest::option::of(0..6_u32).prop_map(Step::Subscribe),
        1 => Just(Step::Heartbeat),
    ]
}

struct Model {
    session: ClientSession,
    /// All events. Transaction number n has zxid n.
    history: Vec<WatchEvent>,
    position: u32,
    /// Whether the watch is registered at the server.
    watched: bool,
    requests: VecDeque<(u64, Request)>,
    readers: Vec<Reader>,
}

struct Reader {
    mailbox: Mailbox<WatchItem>,
    tag: u64,
    /// The zxid after which the reader's events start; `None` until the server has answered.
    start: Option<Zxid>,
    received: Vec<WatchEvent>,
}

impl Model {
    fn new() -> Self {
        let mut model = Self {
            session: ClientSession::new(Duration::from_secs(10), super::super::unawaited::channel().0),
            history: Vec::new(),
            position: 0,
            watched: false,
            requests: VecDeque::new(),
            readers: Vec::new(),
        };
        model.connect();
        model
    }

    fn connect(&mut self) {
        let connected = Connected {
            client: ClientId::new(1),
            session: SessionId::from_u64(1),
            password: Password::new([0; 16]),
            timeout_millis: 10_000,
            resumed: true,
        };
        assert_eq!(self.session.connected(&connected), DriverAction::Continue);
    }

    fn apply(&mut self, step: &Step) {
        match step {
            Step::Commit(events) => self.commit(*events, usize::MAX),
            Step::BreakWithin { events, arrived } => {
                self.commit(*events, *arrived);
                self.reconnect();
            }
            Step::Answer => self.answer(),
            Step::Send => self.send(),
            Step::Break => self.reconnect(),
            Step::Subscribe(back) => self.subscribe(*back),
            Step::Heartbeat => {
                let tag = self.session.heartbeat(Time::ZERO);
                self.reply(tag, Answer::Done);
            }
        }
    }

    fn commit(&mut self, events: usize, arrive: usize) {
        self.position += 1;
        for number in 0..events {
            // Some events are equal, as when one transaction creates a node, deletes it and creates it again.
            let event = event(zxid(self.position), WatchEventKind::Created, &format!("/a/{}", number / 2));
            if self.watched && number < arrive {
                self.session.watch(&event);
            }
            self.history.push(event);
        }
    }

    fn reconnect(&mut self) {
        self.session.disconnected();
        self.watched = false;
        self.requests.clear();
        self.connect();
    }

    fn send(&mut self) {
        while let Some(request) = self.session.next_request() {
            self.requests.push_back(request);
        }
    }

    fn answer(&mut self) {
        let Some((tag, request)) = self.requests.pop_front() else { return };
        let now = zxid(self.position);
        let mut answer = Answer::Done;
        match request {
            Request::Watch(WatchRequest::Resume { since: Zxid::MAX, .. }) => {
                self.watched = true;
                if let Some(reader) = self.readers.iter_mut().find(|reader| reader.tag == tag) {
                    reader.start.get_or_insert(now);
                }
            }
            Request::Watch(WatchRequest::Resume { since, .. }) => {
                self.watched = true;
                let missed = self.history.iter().filter(|event| event.zxid > since).cloned().collect();
                answer = Answer::Resumed { missed };
            }
            _ => {}
        }
        self.reply(tag, answer);
    }

    fn reply(&mut self, tag: u64, answer: Answer) {
        let zxid = zxid(self.position);
        let action =
            self.session.reply(Reply { client: ClientId::new(1), tag, zxid, result: Ok(answer) }, |_, _| {});
        assert_eq!(action, DriverAction::Continue);
    }

    fn subscribe(&mut self, back: Option<u32>) {
        let start = back.map(|back| zxid(self.position.saturating_sub(back)));
        let mailbox = Mailbox::new(10_000);
        let since = start.unwrap_or(Zxid::ZERO);
        let mode = WatchMode::PersistentRecursive;
        let subscription = Subscription::new("/a".into(), mode, since, mailbox.clone());
        let watch_start = start.map_or(WatchStart::Now, WatchStart::After);
        let id = self.readers.len() as u64;
        self.session.accept(QueuedCall::new(Operation::Subscribe(subscription, id, watch_start)).0);
        let tag = self.session.last_tag();
        self.readers.push(Reader { mailbox, tag, start, received: Vec::new() });
    }

    fn check(&mut self) {
        let mut context = Context::from_waker(Waker::noop());
        for reader in &mut self.readers {
            while let Poll::Ready(Some(item)) = reader.mailbox.poll_next(&mut context) {
                match item {
                    WatchItem::Event(event) => reader.received.push(event),
                    WatchItem::Lost { .. } => panic!("the watch must not report lost events"),
                }
            }
            let Some(start) = reader.start else {
                assert!(reader.received.is_empty());
                continue;
            };
            let expected: Vec<_> = self.history.iter().filter(|event| event.zxid > start).cloned().collect();
            assert!(expected.starts_with(&reader.received), "got {:?}\nof  {expected:?}", reader.received);
        }
    }

    /// Sends and answers everything. Then checks that no event is missing.
    fn settle(&mut self) {
        loop {
            self.send();
            if self.requests.is_empty() {
                break;
            }
            self.answer();
        }
        self.check();
        for reader in &self.readers {
            let start = reader.start.expect("the server must have answered every watch request");
            let expected = self.history.iter().filter(|event| event.zxid > start).count();
            assert_eq!(reader.received.len(), expected);
        }
    }
}

#[test]
fn watches_resumed_together_keep_their_missed_events_apart() {
    let steps = [
        Step::Subscribe(None),
        Step::Subscribe(None),
        Step::Subscribe(None),
        Step::Send,
        Step::Answer,
        Step::Answer,
        Step::Answer,
        Step::BreakWithin { events: 2, arrived: 0 },
    ];
    let mut model = Model::new();
    for step in steps.iter() {
        model.apply(step);
    }
    model.settle();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn every_reader_receives_every_event_once_and_in_order(steps in prop::collection::vec(step(), 1..60)) {
        let mut model = Model::new();
        for step in &steps {
            model.apply(step);
            model.check();
        }
        model.settle();
    }
}

//! Tests one-shot watches against a naive model. No matter when watches are dropped or connections break, no change is lost,
//! and the server keeps only the watches that are still awaited.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures::channel::mpsc::UnboundedReceiver;
use futures::channel::oneshot;
use futures::{FutureExt as _, StreamExt as _};
use proptest::prelude::*;

use super::super::queued_call::{CallOutcome, Operation, QueuedCall};
use super::super::session::{ClientSession, DriverAction};
use super::super::watch::{Dropped, OneShotWatch};
use super::super::{ClientError, SessionState};
use super::world::{event, stat, zxid};

use crate::peer::{Answer, Connected, ReadLevel, Reply, Request, WatchRequest};
use crate::types::{
    ClientId, ErrorCode, Password, Read, ReadResult, SessionId, Time, WatchEventKind, WatchTarget, Zxid,
};

const PATHS: [&str; 2] = ["/a", "/b"];

#[derive(Clone, Debug)]
enum Step {
    /// A read of this path that registers a watch. The server refuses about one in three.
    Read {
        path: usize,
        level: ReadLevel,
        refused: bool,
    },
    /// The node changes.
    Change(usize),
    /// One of the watches is dropped. The driver notices it at the next `Notice`.
    Drop(usize),
    Notice,
    /// The client sends all its queued requests. The server answers local reads at once.
    Send,
    /// The server handles and answers the next request.
    Answer,
    /// The client sends a heartbeat, which is answered before all waiting requests.
    Heartbeat,
    /// The connection breaks, and the client connects again.
    Break,
}

fn step() -> impl Strategy<Value = Step> {
    let level = prop_oneof![Just(ReadLevel::Local), Just(ReadLevel::Session)];
    let read = (0..2_usize, level, prop::bool::weighted(0.3));
    prop_oneof![
        4 => read.prop_map(|(path, level, refused)| Step::Read { path, level, refused }),
        2 => (0..2_usize).prop_map(Step::Change),
        4 => (0..8_usize).prop_map(Step::Drop),
        4 => Just(Step::Notice),
        5 => Just(Step::Send),
        5 => Just(Step::Answer),
        1 => Just(Step::Heartbeat),
        1 => Just(Step::Break),
    ]
}

struct Model {
    dropped: UnboundedReceiver<Dropped>,
    session: ClientSession,
    position: u32,
    /// The zxid of the last change of each path.
    changed: BTreeMap<&'static str, Zxid>,
    /// The paths of the watches that are registered at the server.
    registered: BTreeSet<String>,
    requests: VecDeque<(u64, Request)>,
    /// The tags of the reads that the server refuses.
    refused: BTreeSet<u64>,
    reads: Vec<(usize, oneshot::Receiver<Result<CallOutcome, ClientError>>)>,
    watches: Vec<HeldWatch>,
}

struct HeldWatch {
    path: &'static str,
    since: Zxid,
    watch: OneShotWatch,
}

impl Model {
    fn new() -> Self {
        let (sender, dropped) = super::super::unawaited::channel();
        let mut model = Self {
            session: ClientSession::new(Duration::from_secs(10), sender),
            dropped,
            position: 1,
            changed: PATHS.map(|path| (path, zxid(1))).into(),
            registered: BTreeSet::new(),
            requests: VecDeque::new(),
            refused: BTreeSet::new(),
            reads: Vec::new(),
            watches: Vec::new(),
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
            Step::Read { path, level, refused } => self.read(*path, *level, *refused),
            Step::Change(path) => self.change(PATHS[*path]),
            Step::Drop(index) if *index < self.watches.len() => drop(self.watches.remove(*index)),
            Step::Drop(_) => {}
            Step::Notice => self.notice(),
            Step::Send => self.send(),
            Step::Answer => {
                if let Some((tag, request)) = self.requests.pop_front() {
                    self.answer(tag, &request);
                }
            }
            Step::Heartbeat => {
                let client = ClientId::new(1);
                let tag = self.session.heartbeat(Time::ZERO);
                let reply = Reply { client, tag, zxid: zxid(self.position), result: Ok(Answer::Done) };
                assert_eq!(self.session.reply(reply, |_, _| {}), DriverAction::Continue);
            }
            Step::Break => {
                self.session.disconnected();
                self.requests.clear();
                self.registered.clear();
                self.connect();
            }
        }
    }

    fn read(&mut self, path: usize, level: ReadLevel, refused: bool) {
        let read = Read::Get { path: PATHS[path].into() };
        let (call, answer) = QueuedCall::new(Operation::Request(Request::Read { read, level, watch: true }));
        self.session.accept(call);
        if refused {
            self.refused.insert(self.session.last_tag());
        }
        self.reads.push((path, answer));
    }

    fn change(&mut self, path: &'static str) {
        self.position += 1;
        self.changed.insert(path, zxid(self.position));
        if self.registered.remove(path) {
            self.session.watch(&event(zxid(self.position), WatchEventKind::DataChanged, path));
        }
    }

    fn notice(&mut self) {
        while let Some(Some(watch)) = self.dropped.next().now_or_never() {
            self.session.handle_dropped(watch);
        }
    }

    fn send(&mut self) {
        while let Some((tag, request)) = self.session.next_request() {
            if matches!(request, Request::Read { level: ReadLevel::Local, .. }) {
                self.answer(tag, &request);
            } else {
                self.requests.push_back((tag, request));
            }
        }
    }

    fn answer(&mut self, tag: u64, request: &Request) {
        let now = zxid(self.position);
        let result = match request {
            Request::Read { .. } if self.refused.contains(&tag) => Err(ErrorCode::NoAuth.into()),
            Request::Read { read: Read::Get { path }, .. } => {
                self.registered.insert(path.as_str().to_owned());
                Ok(Answer::Found(ReadResult::Data { data: None, stat: stat() }))
            }
            Request::Watch(WatchRequest::Remove { path, target: WatchTarget::Data }) => {
                let found = self.registered.remove(path.as_str());
                if found { Ok(Answer::Done) } else { Err(ErrorCode::NoWatcher.into()) }
            }
            Request::Watch(WatchRequest::Restore { since, data, .. }) => {
                for path in data {
                    if self.changed[path.as_str()] > *since {
                        self.session.watch(&event(Zxid::ZERO, WatchEventKind::DataChanged, path.as_str()));
                    } else {
                        self.registered.insert(path.as_str().to_owned());
                    }
                }
                Ok(Answer::Done)
            }
            other => panic!("{other:?}"),
        };
        let reply = Reply { client: ClientId::new(1), tag, zxid: now, result };
        assert_eq!(self.session.reply(reply, |_, _| {}), DriverAction::Continue);
        self.reads.retain_mut(|(path, answer)| match answer.try_recv() {
            Ok(None) => true,
            Ok(Some(outcome)) => {
                let CallOutcome { zxid, watch, .. } = outcome.unwrap();
                self.watches.extend(watch.map(|watch| HeldWatch { path: PATHS[*path], since: zxid, watch }));
                false
            }
            Err(_) => panic!("an answer was lost"),
        });
    }

    /// Sends and answers everything, then compares the registered watches with those that are still needed.
    fn settle(mut self) {
        loop {
            self.notice();
            self.send();
            let Some((tag, request)) = self.requests.pop_front() else { break };
            self.answer(tag, &request);
        }
        let mut needed = BTreeSet::new();
        for HeldWatch { path, since, watch } in &mut self.watches {
            match watch.now_or_never() {
                Some(event) => {
                    let at = event.unwrap().zxid;
                    assert!(at == Zxid::ZERO || at > *since, "{path}: event {at} is not after read {since}");
                }
                None => {
                    assert!(self.changed[*path] <= *since, "a change of {path} after {since} was lost");
                    needed.insert((*path).to_owned());
                }
            }
        }
        assert_eq!(self.registered, needed);
        self.session.end(&super::super::session::error_of(SessionState::Closed));
    }
}

#[test]
fn local_read_that_is_dropped_during_a_restore_leaves_no_watch() {
    let read = || Step::Read { path: 0, level: ReadLevel::Local, refused: false };
    let mut model = Model::new();
    for step in [read(), Step::Send, read(), Step::Break, Step::Change(0), Step::Send, Step::Drop(1)] {
        model.apply(&step);
    }
    model.settle();
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_change_is_lost_and_no_watch_is_left(steps in prop::collection::vec(step(), 1..60)) {
        let mut model = Model::new();
        for step in &steps {
            model.apply(step);
        }
        model.settle();
    }
}

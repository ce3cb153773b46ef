//! Readable transcripts of three servers. A line `> command` is followed by its results.
//!
//! Run the tests with `QUORATE_REWRITE=1` to regenerate the transcripts, then review the changes.
//!
//! | command | meaning |
//! |---|---|
//! | `start 1 2 3`, `stop 3`, `isolate 3`, `heal` | start and stop servers, cut and restore links |
//! | `run 50ms`, `await` | let time pass; wait until all running servers serve |
//! | `connect a 1`, `resume b a 2`, `forget a` | connect `a` to server 1; resume its session as `b` at server 2; ignore `a` from now on |
//! | `create a /x`, `ephemeral a /x`, `set a /x y`, `get a /x`, `watch a /x`, `close a` | send a request and show the answer |
//! | `send a /x` | send a numbered create without waiting; the same path gets the same request id again |
//! | `messages`, `quiet` | show or hide messages |
//! | `state` | show the state of all servers |

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use super::cluster::{Cluster, Received, create, sid, write};
use crate::codec::format_list::source_file;
use crate::peer::{Answer, PeerConfig, PeerEvent, ReadLevel, Request, Role};
use crate::types::{
    ClientId, CreateMode, ExpectedVersion, NumberedRequest, Read, ReadResult, Refusal, RequestId, ServerId,
    Write, WriteResult,
};

struct Player {
    cluster: Cluster,
    clients: BTreeMap<String, ClientId>,
    reported: BTreeMap<String, usize>,
    numbers: BTreeMap<String, u64>,
    quiet: bool,
}

fn tune(config: &mut PeerConfig) {
    config.limits.snapshot_every = 10;
    config.limits.snapshot_chunk = 400;
    config.limits.log_window = 5;
}

#[track_caller]
fn run_transcript(name: &str) {
    let path = source_file("src/peer/tests/transcripts").join(name);
    let expected = std::fs::read_to_string(&path).unwrap();
    let mut player = Player {
        cluster: Cluster::new(3).tuned(tune),
        clients: BTreeMap::new(),
        reported: BTreeMap::new(),
        numbers: BTreeMap::new(),
        quiet: true,
    };
    let mut actual = String::new();
    for line in expected.lines() {
        if line.starts_with('#') {
            writeln!(actual, "{line}").unwrap();
        } else if let Some(command) = line.strip_prefix("> ") {
            let result = player.command(command);
            writeln!(actual, "\n{line}").unwrap();
            actual.push_str(&result);
        }
    }
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        std::fs::write(&path, actual).unwrap();
    } else {
        assert_eq!(
            actual, expected,
            "{name} differs; if the new text is right, write it with QUORATE_REWRITE=1"
        );
    }
}

impl Player {
    fn command(&mut self, command: &str) -> String {
        let words: Vec<&str> = command.split_whitespace().collect();
        let mut out = String::new();
        let mut answer = None;
        match words[..] {
            ["start", ref servers @ ..] => {
                for server in servers.iter() {
                    self.cluster.start(server_of(server));
                }
            }
            ["stop", server] => self.cluster.stop(server_of(server)),
            ["isolate", server] => self.cluster.isolate(server_of(server)),
            ["heal"] => self.cluster.heal(),
            ["run", duration] => {
                let millis = duration.strip_suffix("ms").unwrap().parse().unwrap();
                self.cluster.run_for(Duration::from_millis(millis));
            }
            ["await"] => self.cluster.await_serving(),
            ["messages"] => self.quiet = false,
            ["quiet"] => self.quiet = true,
            ["connect", name, server] => {
                let client = self.cluster.begin_connect(server_of(server), None);
                self.attach(name, client);
            }
            ["resume", name, from, server] => {
                let session = self.cluster.session(self.clients[from]);
                let client = self.cluster.begin_connect(server_of(server), Some(session));
                self.attach(name, client);
            }
            ["forget", name] => drop(self.clients.remove(name)),
            ["create", name, path] => {
                answer = Some(self.ask(name, write(create(path, CreateMode::PERSISTENT))))
            }
            ["ephemeral", name, path] => {
                answer = Some(self.ask(name, write(create(path, CreateMode::EPHEMERAL))))
            }
            ["set", name, path, ref data @ ..] => {
                let data = Some(data.join(" ").into());
                let set = Write::SetData { path: path.into(), data, expected: ExpectedVersion::Any };
                answer = Some(self.ask(name, write(set)));
            }
            ["get", name, path] => answer = Some(self.ask(name, get(path, false))),
            ["watch", name, path] => answer = Some(self.ask(name, get(path, true))),
            ["close", name] => answer = Some(self.ask(name, Request::CloseSession)),
            ["send", name, path] => {
                let next = self.numbers.len() as u64 + 1;
                let id = RequestId::new(*self.numbers.entry(path.to_owned()).or_insert(next));
                let number = Some(NumberedRequest { id, acknowledged_below: RequestId::new(1) });
                let write = create(path, CreateMode::PERSISTENT_SEQUENTIAL);
                self.cluster.send(self.clients[name], Request::Write { write, number });
            }
            ["state"] => self.state(&mut out),
            _ => panic!("unknown command: {command}"),
        }
        self.write_new_events(&mut out);
        if let Some(answer) = answer {
            writeln!(out, "{answer}").unwrap();
        }
        out
    }

    fn attach(&mut self, name: &str, client: ClientId) {
        self.clients.insert(name.to_owned(), client);
        self.reported.insert(name.to_owned(), 0);
        self.cluster.run_until("attached or closed", |c| {
            c.clients[&client].connected.is_some() || c.clients[&client].closed.is_some()
        });
    }

    fn ask(&mut self, name: &str, request: Request) -> String {
        let answer = self.cluster.ask(self.clients[name], request);
        format!("{name}: {}", describe_answer(&answer))
    }

    fn state(&self, out: &mut String) {
        for server in [1, 2, 3].map(sid) {
            if !self.cluster.runs(server) {
                writeln!(out, "{server} is down").unwrap();
                continue;
            }
            let status = self.cluster.status(server);
            let role = match (status.role, status.leader) {
                (Role::Following, Some(leader)) => format!("follows {leader}"),
                (role, _) => format!("{role:?}").to_lowercase(),
            };
            let serving = if status.serving { ", serves" } else { "" };
            writeln!(
                out,
                "{server} {role}{serving}, epoch {}, logged {}, committed {}, applied {}, {} znodes, {} sessions, digest {:016x}",
                status.epoch, status.logged, status.committed, status.applied, status.znodes, status.sessions,
                status.digest
            )
            .unwrap();
        }
    }

    /// Writes the messages, events and replies since the last command.
    fn write_new_events(&mut self, out: &mut String) {
        let messages = self.cluster.record.messages.replace(Vec::new()).unwrap_or_default();
        if !self.quiet {
            for message in messages.iter() {
                writeln!(out, "    {message}").unwrap();
            }
        }
        for (server, event) in std::mem::take(&mut self.cluster.events) {
            if let Some(event) = describe_event(&event) {
                writeln!(out, "{server} {event}").unwrap();
            }
        }
        for (name, client) in &self.clients {
            let known = &self.cluster.clients[client];
            let reported = self.reported.entry(name.clone()).or_default();
            if *reported == 0
                && let Some(connected) = &known.connected
            {
                let how = if connected.resumed { "resumed session" } else { "opened session" };
                writeln!(out, "{name}: {how} {}", connected.session).unwrap();
                *reported += 1;
            }
            for received in known.received.iter().skip(reported.saturating_sub(1)) {
                *reported += 1;
                match received {
                    Received::Event(event) => {
                        writeln!(out, "{name}: {:?} {} at {}", event.kind, event.path, event.zxid)
                    }
                    Received::Reply(tag) => writeln!(out, "{name}: reply {tag} at {}", known.replies[tag].0),
                }
                .unwrap();
            }
            if let Some(reason) = known.closed
                && *reported < usize::MAX / 2
            {
                writeln!(out, "{name}: closed, {reason:?}").unwrap();
                *reported = usize::MAX / 2;
            }
        }
    }
}

fn server_of(word: &str) -> ServerId {
    sid(word.parse().unwrap())
}

fn get(path: &str, watch: bool) -> Request {
    Request::Read { read: Read::Get { path: path.into() }, level: ReadLevel::Linearizable, watch }
}

fn describe_answer(answer: &Result<Answer, Refusal>) -> String {
    match answer {
        Ok(Answer::Written(WriteResult::Created { path, stat })) => {
            format!("created {path} at {}", stat.czxid)
        }
        Ok(Answer::Written(WriteResult::DataSet(stat))) => {
            format!("version {} at {}", stat.version, stat.mzxid)
        }
        Ok(Answer::Found(ReadResult::Data { data, stat })) => {
            let data = data.as_ref().map(|data| String::from_utf8_lossy(data).into_owned());
            format!("{:?}, version {}", data.unwrap_or_default(), stat.version)
        }
        Ok(Answer::Done) => "done".to_owned(),
        Ok(other) => format!("{other:?}"),
        Err(refusal) => format!("refused, {:?}", refusal.code),
    }
}

fn describe_event(event: &PeerEvent) -> Option<String> {
    Some(match event {
        PeerEvent::RoleChanged { role, leader: Some(leader), .. } if *role != Role::Leading => {
            format!("is {role:?} {leader}")
        }
        PeerEvent::RoleChanged { role, reason, .. } => format!("is {role:?}: {reason}"),
        PeerEvent::VoteChanged { candidate, epoch, zxid, proposed_by } => {
            format!("votes for {candidate} (epoch {epoch}, zxid {zxid}), proposed by {proposed_by}")
        }
        PeerEvent::LearnerSync { learner, mode } => format!("synchronises {learner}: {mode}"),
        PeerEvent::RolledBack { from, to } => format!("rolls back from {from} to {to}"),
        PeerEvent::LinkReset { peer, reason } => format!("lost its link to {peer}: {reason}"),
        PeerEvent::Serving { epoch } => format!("serves in epoch {epoch}"),
        PeerEvent::NotServing => "stopped serving".to_owned(),
        PeerEvent::SnapshotSaved { zxid, .. } => format!("saved a snapshot at {zxid}"),
        PeerEvent::SessionExpired { session } => format!("expired session {session}"),
        PeerEvent::PeerMisbehaved { peer, what } => format!("reports an invalid message from {peer}: {what}"),
        _ => return None,
    })
}

#[test]
fn the_first_election_and_one_write() {
    run_transcript("first_election.txt");
}

#[test]
fn restarted_follower_receives_missed_writes() {
    run_transcript("follower_restarts.txt");
}

#[test]
fn uncommitted_entry_of_an_old_leader_is_rolled_back() {
    run_transcript("leader_rolled_back.txt");
}

#[test]
fn follower_far_behind_receives_a_snapshot() {
    run_transcript("far_behind.txt");
}

#[test]
fn watcher_is_notified_when_a_session_expires() {
    run_transcript("session_expires.txt");
}

#[test]
fn pending_write_is_repeated_after_the_leader_is_lost() {
    run_transcript("pending_write.txt");
}

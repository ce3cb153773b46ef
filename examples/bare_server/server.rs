//! A coordination server from the pure parts: the tree, sessions and watches on `Consensus`.
//!
//! `Consensus` reveals a zxid only at the delivery. So the log has requests, and each server prepares and applies them itself.

use std::error::Error;
use std::time::Duration;

use futures::executor::block_on;
use quorate::consensus::{Consensus, ConsensusConfig, ConsensusInput, ConsensusMessage, ConsensusOutput};
use quorate::session::{SessionDeadlines, Sessions};
use quorate::storage::{MemoryStorage, Storage, perform};
use quorate::tree::{OutstandingChanges, Tree, TreeLimits};
use quorate::types::{Caller, ClientId, Now, Password, Txn, WatchEvent, Write, WriteResult};
use quorate::watch::Watches;
use quorate::{ErrorCode, Refusal, ServerId, SessionId, WallTime, Zxid, codec};
use serde::{Deserialize, Serialize};

pub type Result<T> = std::result::Result<T, Box<dyn Error>>;

pub const SESSION_TIMEOUT: Duration = Duration::from_secs(4);

/// Each request renews its session.
#[derive(Serialize, Deserialize)]
pub enum Request {
    Open(Password),
    Write(Write),
    Close,
}

pub enum Output {
    Send(ServerId, ConsensusMessage),
    Reply(SessionId, std::result::Result<WriteResult, Refusal>),
    Notify(Vec<ClientId>, WatchEvent),
    /// A snapshot of this length has replaced the state. The watches are gone, so the clients must read again.
    Restored(usize),
}

pub struct Server {
    pub id: ServerId,
    pub consensus: Consensus,
    pub storage: MemoryStorage,
    pub tree: Tree,
    pub sessions: Sessions,
    pub watches: Watches,
    /// Only the leader has them.
    deadlines: Option<SessionDeadlines>,
}

impl Server {
    pub fn start(config: ConsensusConfig, storage: MemoryStorage, now: Now) -> Result<Self> {
        let (id, consensus) = (config.server, Consensus::new(config, block_on(storage.recover())?, now)?);
        let (tree, sessions, watches) = (Tree::new(TreeLimits::default()), Sessions::new(), Watches::new());
        Ok(Self { id, consensus, storage, tree, sessions, watches, deadlines: None })
    }

    /// Proposes a request. If the leader changes meanwhile, it may get no reply.
    pub fn request(&mut self, now: Now, session: SessionId, request: Request) -> Result<()> {
        Ok(self.consensus.propose(codec::encode(&(self.id, now.wall, session, request))?)?)
    }

    /// Does what is due. Call it after each input, and at least ten times a second.
    pub fn step(&mut self, now: Now) -> Result<Vec<Output>> {
        self.consensus.handle_timeout(now);
        while let Some(session) = self.deadlines.as_mut().and_then(|it| it.poll_expired(now.time)) {
            // If the close gets lost, the session expires once more.
            self.renew(now, session);
            drop(self.request(now, session, Request::Close));
        }
        let mut outputs = Vec::new();
        while let Some(output) = self.consensus.poll_output() {
            match output {
                ConsensusOutput::Send { to, message, .. } => outputs.push(Output::Send(to, message)),
                ConsensusOutput::Store(task) => {
                    let done = block_on(perform(&self.storage, task))?;
                    self.consensus.handle_input(now, ConsensusInput::Stored(done));
                }
                ConsensusOutput::Deliver { zxid, payload } => {
                    let (origin, time, session, request): (ServerId, _, _, _) = codec::decode(&payload)?;
                    let (txn, mut changes) = (self.prepare(zxid, time, session, request), Vec::new());
                    let result = self.tree.apply(zxid, session, time, &txn, &mut changes);
                    let mut notify =
                        |clients: &[ClientId], event| outputs.push(Output::Notify(clients.into(), event));
                    self.watches.fire(&changes, &mut |_client, _acl| true, &mut notify);
                    outputs.extend((origin == self.id).then_some(Output::Reply(session, result)));
                    self.renew(now, session);
                }
                ConsensusOutput::TakeSnapshot { zxid } => {
                    let state =
                        [codec::encode_frame(&self.sessions.save())?, self.tree.save()].concat().into();
                    self.consensus.handle_input(now, ConsensusInput::Snapshot { zxid, state });
                }
                ConsensusOutput::Restore { state, .. } => {
                    let (sessions, tree) =
                        state.split_at_checked(codec::frame_len(&state)?).ok_or("it is cut off")?;
                    self.sessions = Sessions::restore(&codec::decode_frame::<Vec<u8>>(sessions)?)?;
                    (self.tree, self.watches) = (Tree::restore(tree, TreeLimits::default())?, Watches::new());
                    outputs.push(Output::Restored(state.len()));
                }
                ConsensusOutput::Serving { .. } if self.consensus.leader() == Some(self.id) => {
                    let deadlines =
                        self.deadlines.insert(SessionDeadlines::new(Duration::from_secs(1), SESSION_TIMEOUT));
                    for (session, _) in self.sessions.iter() {
                        deadlines.insert(now.time, session, SESSION_TIMEOUT);
                    }
                }
                ConsensusOutput::NotServing => self.deadlines = None,
                ConsensusOutput::Halt(error) => return Err(error.into()),
                _ => {}
            }
        }
        Ok(outputs)
    }

    /// Updates the sessions, and returns the transaction for the tree. All earlier ones are applied, so none is outstanding.
    fn prepare(&mut self, zxid: Zxid, time: WallTime, session: SessionId, request: Request) -> Txn {
        let outstanding = &mut OutstandingChanges::new();
        match request {
            Request::Open(password) => {
                let timeout_millis = SESSION_TIMEOUT.as_millis() as u32;
                self.sessions.create(session, timeout_millis, password);
                Txn::CreateSession { timeout_millis, password }
            }
            _ if self.sessions.get(session).is_none() => Txn::Refused(ErrorCode::SessionExpired.into()),
            Request::Write(write) => {
                let caller = Caller { session, identities: Vec::new() };
                self.tree.prepare(outstanding, &caller, zxid, time, &write).unwrap_or_else(Txn::Refused)
            }
            Request::Close => {
                self.sessions.close(session);
                Txn::CloseSession {
                    ephemerals: self.tree.prepare_close(outstanding, zxid, session).len() as u64,
                }
            }
        }
    }

    fn renew(&mut self, now: Now, session: SessionId) {
        match (&mut self.deadlines, self.sessions.get(session)) {
            (Some(deadlines), Some(_)) => deadlines.insert(now.time, session, SESSION_TIMEOUT),
            (Some(deadlines), None) => deadlines.remove(session),
            (None, _) => {}
        }
    }
}

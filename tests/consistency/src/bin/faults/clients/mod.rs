//! The clients. They run on a thread of their own, and pause between calls, so that a run needs a small part of one core.

mod lock;
mod session;

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use self::session::{Failure, Session, connect, path_of};
use crate::history::{Action, Caller, History, Operation, Protocol, WriteResult};
use crate::network::Machine;
use crate::system::{Outcome, now, until};

/// After this time a client gives up a call, and its session. It is longer than a fault.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);

pub struct Clients {
    runtime: Runtime,
    history: SharedHistory,
    running: JoinSet<()>,
}

impl Clients {
    pub fn new() -> Outcome<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        Ok(Self { runtime, history: SharedHistory::default(), running: JoinSet::new() })
    }

    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    /// Creates the registers, and starts the clients.
    ///
    /// Each machine has a reader of each protocol, a writer and a contender, which use no other machine. A reader never waits for a
    /// write, so it keeps asking a server that is cut off. Further writers and contenders move between the servers.
    pub fn start(&mut self, registers: Range<u32>) -> Outcome {
        self.persist("the nodes are created", async || {
            let client = connect(&all_servers()).await?;
            for path in registers.clone().map(path_of).chain([lock::LOCK, lock::GUARDED].map(String::from)) {
                client.create(path, "0").if_absent().await?;
            }
            Ok(())
        })?;
        let mut plans = Vec::new();
        for machine in Machine::ALL {
            let [first, second] = Protocol::ALL;
            let (writer, contender) = if fastrand::bool() { (first, second) } else { (second, first) };
            let roles = [
                (Role::Reader, first),
                (Role::Reader, second),
                (Role::Writer, writer),
                (Role::Contender, contender),
            ];
            plans.extend(roles.map(|(role, protocol)| (role, protocol, machine.client_address())));
        }
        for protocol in Protocol::ALL {
            plans.extend([Role::Writer, Role::Contender].map(|role| (role, protocol, all_servers())));
        }
        for ((role, protocol, servers), number) in plans.into_iter().zip(1..) {
            let client = Client { caller: Caller { number, protocol }, history: self.history.clone() };
            self.running.spawn_on(client.run(role, servers, registers.clone()), self.runtime.handle());
        }
        Ok(())
    }

    /// Stops the clients, in the middle of their calls.
    pub fn stop(&mut self) -> Outcome {
        self.running.abort_all();
        while let Some(ended) = self.runtime.block_on(self.running.join_next()) {
            if let Err(error) = ended
                && error.is_panic()
            {
                return Err(format!("a client has panicked: {error}").into());
            }
        }
        Ok(())
    }

    /// Records a read of each register.
    pub fn read(&self, registers: Range<u32>) -> Outcome {
        let caller = Caller { number: 0, protocol: Protocol::Native };
        let client = Client { caller, history: self.history.clone() };
        self.persist("the registers are read", async || {
            let session = Session::open(caller.protocol, &all_servers()).await?;
            for register in registers.clone() {
                client.read(&session, register).await?;
            }
            Ok(())
        })
    }

    /// Returns the text of `/zookeeper/config`, or `None` if the ensemble does not answer.
    pub fn members(&self) -> Option<String> {
        self.attempt(async || {
            let client = connect(&all_servers()).await?;
            Ok(client.get("/zookeeper/config").linearizable().await?.text()?.to_owned())
        })
    }

    fn persist(&self, what: &str, work: impl AsyncFn() -> Result<(), Failure>) -> Outcome {
        until(what, || Ok(self.attempt(&work)))
    }

    fn attempt<T>(&self, work: impl AsyncFn() -> Result<T, Failure>) -> Option<T> {
        self.runtime.block_on(async { timeout(CALL_TIMEOUT, work()).await.ok()?.ok() })
    }
}

#[derive(Clone, Default)]
struct SharedHistory(Arc<Mutex<History>>);

impl SharedHistory {
    fn lock(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Clone, Copy)]
enum Role {
    Reader,
    Writer,
    Contender,
}

struct Client {
    caller: Caller,
    history: SharedHistory,
}

impl Client {
    /// Plays a role for ever, with a new session whenever the last one is of no use.
    async fn run(self, role: Role, servers: String, registers: Range<u32>) {
        loop {
            if let Ok(Ok(session)) =
                timeout(CALL_TIMEOUT, Session::open(self.caller.protocol, &servers)).await
            {
                while !session.has_ended() {
                    let turn = self.take_turn(role, &session, fastrand::u32(registers.clone()));
                    if timeout(CALL_TIMEOUT, turn).await != Ok(true) {
                        break;
                    }
                    pause().await;
                }
            }
            sleep(Duration::from_millis(300)).await;
        }
    }

    /// Returns whether to keep the session. A contender that has failed may have left a node, so its session must end.
    async fn take_turn(&self, role: Role, session: &Session, register: u32) -> bool {
        match role {
            Role::Reader => drop(self.read(session, register).await),
            Role::Writer if fastrand::bool() => self.write(session, register, None).await,
            Role::Writer => {
                if let Ok(version) = self.read(session, register).await {
                    pause().await;
                    self.write(session, register, Some(version)).await;
                }
            }
            Role::Contender => return lock::hold(session, self.caller, &self.history).await.is_ok(),
        }
        true
    }

    /// Returns the version.
    async fn read(&self, session: &Session, register: u32) -> Result<i32, Failure> {
        let called = now();
        let (value, version) = session.read(register).await?;
        self.record(register, called, Action::Read { value, version });
        Ok(version)
    }

    async fn write(&self, session: &Session, register: u32, expected: Option<i32>) {
        static NEXT_VALUE: AtomicU64 = AtomicU64::new(1);
        let value = NEXT_VALUE.fetch_add(1, Ordering::Relaxed);
        // Record the write first, because this future may be dropped.
        let index =
            self.record(register, now(), Action::Write { value, expected, result: WriteResult::Unknown });
        let result = session.write(register, value, expected).await;
        let operation = &mut self.history.lock().operations[index];
        operation.returned = now();
        operation.action = Action::Write { value, expected, result };
    }

    /// Returns the index of the operation.
    fn record(&self, register: u32, called: Duration, action: Action) -> usize {
        let operations = &mut self.history.lock().operations;
        operations.push(Operation { caller: self.caller, register, called, returned: now(), action });
        operations.len() - 1
    }
}

fn all_servers() -> String {
    Machine::ALL.map(Machine::client_address).join(",")
}

async fn pause() {
    sleep(Duration::from_millis(fastrand::u64(..300))).await;
}

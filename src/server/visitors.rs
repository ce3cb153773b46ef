//! Serves the workers and the tools that come to the servers' own port with a secret.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::mpsc;
use futures::future::{BoxFuture, join_all, join3};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::{ReplicaError, local_options, replicas, start_client};
use crate::backup::Backup;
use crate::node::Node;
use crate::node::work::members::MemberWork;
use crate::node::work::report::WorkReport;
use crate::peer::Ensemble;
use crate::remote::RemoteClients;
use crate::remote::questions::{MachineVersions, MemberReport, MemberState, PATIENCE, Question, answer};
use crate::transport::links::frames::Stream;
use crate::transport::links::visitors::Visit;
use crate::transport::links::{Endpoint, Port, connect_in_turn};
use crate::types::ServerId;

/// How many visitors of one kind may wait to be served.
const BACKLOG: usize = 1024;

/// How many tools are served at once. Servers that ask each other for their states count too.
const TOOLS: usize = 64;

/// How long another member may take to report its state.
const STATE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a tool may leave a piece of a backup unread.
const WRITE_TIMEOUT: Duration = Duration::from_secs(600);

/// What a server needs to answer its visitors.
pub(super) struct Visitors {
    pub(super) node: Node,
    pub(super) zone: Option<String>,
    /// The addresses of a fixed list, or `None` with seeds.
    pub(super) list: Option<BTreeMap<ServerId, String>>,
    /// How many workers may be connected.
    pub(super) connections: usize,
}

impl Visitors {
    /// Takes the visitors of `port` from now on. The future serves them.
    pub(super) fn receive(self, port: &Port) -> BoxFuture<'static, ()> {
        let [(worker, workers), (superuser, superusers), (tool, tools)] =
            [(); 3].map(|()| mpsc::channel::<(Box<dyn Stream>, String)>(BACKLOG));
        let queues = Mutex::new((worker, superuser, tool));
        let endpoint = Arc::clone(&port.endpoint);
        port.receive_visitors(move |visit, stream, address| {
            let (worker, superuser, tool) = &mut *queues.lock();
            let queue = match visit {
                Visit::Worker => worker,
                Visit::Superuser => superuser,
                Visit::Tool => tool,
            };
            // A visitor that is turned away tries again.
            drop(queue.try_send((stream, address)));
        });
        let clients = || RemoteClients::new(&self.node).with_limit(self.connections);
        let workers = clients().accept_from(workers.map(Ok).boxed()).boxed();
        let superusers = clients().of_superusers().accept_from(superusers.map(Ok).boxed()).boxed();
        let visitors = Arc::new(self);
        let tools = tools.for_each_concurrent(TOOLS, move |(mut stream, address)| {
            let visitors = Arc::clone(&visitors);
            let endpoint = Arc::clone(&endpoint);
            async move {
                if let Err(error) = visitors.serve_tool(&mut *stream, &endpoint).await {
                    tracing::debug!(%address, %error, "the connection of a tool ended");
                }
            }
        });
        join3(workers, superusers, tools).map(drop).boxed()
    }

    /// Lets the admin page ask the other members for their work. The port must have a secret.
    pub(super) fn enable_questions(&self, port: &Port) {
        let own = self.node.server();
        let list = self.list.clone();
        let endpoint = Arc::downgrade(&port.endpoint);
        let runtime = Handle::current();
        let ask_all = move |members: &Ensemble| {
            let ask_one = |(server, _)| {
                let address = address_of(server, members, list.as_ref());
                let endpoint = if server != own { endpoint.upgrade() } else { None };
                async move {
                    let report = async { work_of(&*endpoint?, server, &address).await }.await;
                    MemberWork { server, address, report }
                }
            };
            runtime.spawn(join_all(members.members().map(ask_one))).map(Result::unwrap_or_default).boxed()
        };
        self.node.host_state().work.ask_members.get_or_init(|| Box::new(ask_all));
    }

    async fn serve_tool(&self, stream: &mut dyn Stream, endpoint: &Endpoint) -> io::Result<()> {
        match Question::receive(stream).await? {
            None => answer(stream, Err::<(), _>("this server runs an older release".to_owned())).await?,
            Some(Question::Members) => answer(stream, in_time(self.members(endpoint)).await).await?,
            Some(Question::State) => answer(stream, in_time(self.state()).await).await?,
            Some(Question::Work) => answer(stream, in_time(self.work()).await).await?,
            Some(Question::SetVoters(voters)) => {
                answer(stream, in_time(self.set_voters(voters)).await).await?
            }
            Some(Question::Backup) => {
                let backup = in_time(self.backup()).await;
                answer(stream, backup.as_ref().map(drop).map_err(String::clone)).await?;
                if let Ok(mut backup) = backup {
                    timeout(PATIENCE, stream.read_u8()).await??;
                    while let Some(piece) = backup.try_next().await.map_err(io::Error::other)? {
                        timeout(WRITE_TIMEOUT, stream.write_all(&piece)).await??;
                    }
                }
            }
        }
        timeout(WRITE_TIMEOUT, stream.shutdown()).await?
    }

    async fn members(&self, endpoint: &Endpoint) -> Result<Vec<MemberReport>, Failure> {
        let members = self.node.members().await?;
        let report = |(server, votes): (ServerId, bool)| {
            let address = address_of(server, &members, self.list.as_ref());
            async move {
                let state = match server == self.node.server() {
                    true => in_time(self.state()).await,
                    false => state_of(endpoint, server, &address).await,
                };
                MemberReport { server, address, votes, state }
            }
        };
        let servers: Vec<_> = members.members().map(|(server, member)| (server, member.voting)).collect();
        Ok(join_all(servers.into_iter().map(report)).await)
    }

    async fn work(&self) -> Result<(ServerId, WorkReport), Failure> {
        let problems = self.node.problems().await?.len();
        Ok((self.node.server(), WorkReport { problems, ..self.node.host_state().work.report() }))
    }

    async fn state(&self) -> Result<MemberState, Failure> {
        let status = self.node.status().await?;
        let machines = self.node.machines().await?.into_iter().filter(|machine| !machine.is_removed);
        let machines = machines.map(|it| MachineVersions {
            name: it.name,
            in_effect: it.version,
            newest: it.newest_version,
        });
        Ok(MemberState {
            server: status.server,
            zone: self.zone.clone(),
            leads: status.serving && status.leader == Some(status.server),
            is_ready: self.node.is_ready().await?,
            problems: self.node.problems().await?.iter().map(ToString::to_string).collect(),
            sessions: self.node.host_state().work.sessions(),
            machine_versions: machines.collect(),
        })
    }

    async fn set_voters(&self, voters: usize) -> Result<(), Failure> {
        if self.list.is_some() {
            return Err(ReplicaError::NoSeeds.into());
        }
        Ok(replicas::set_voters(&self.node, voters).await?)
    }

    /// Starts a backup that has all writes that were acknowledged before.
    async fn backup(&self) -> Result<Backup, Failure> {
        let client = start_client(&self.node, local_options())?;
        client.sync().await?;
        client.close().await?;
        Ok(self.node.backup().await?)
    }
}

type Failure = Box<dyn std::error::Error + Send + Sync>;

async fn in_time<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, String> {
    let late = || Err("the server did not finish in time; does it have a quorum?".into());
    timeout(PATIENCE, work).await.unwrap_or_else(|_| late()).map_err(|error| error.to_string())
}

fn address_of(server: ServerId, members: &Ensemble, list: Option<&BTreeMap<ServerId, String>>) -> String {
    let stored = members.address(server).map(|line| line.quorum.to_string());
    stored.or_else(|| list?.get(&server).cloned()).unwrap_or_default()
}

async fn state_of(endpoint: &Endpoint, server: ServerId, address: &str) -> Result<MemberState, String> {
    let state: MemberState = ask(endpoint, server, address, Question::State).await?;
    if state.server == server { Ok(state) } else { Err("another server has its address".to_owned()) }
}

async fn work_of(endpoint: &Endpoint, server: ServerId, address: &str) -> Option<WorkReport> {
    let (sender, report): (ServerId, _) = ask(endpoint, server, address, Question::Work).await.ok()?;
    (sender == server).then_some(report)
}

/// Asks another member.
async fn ask<T: DeserializeOwned>(
    endpoint: &Endpoint,
    server: ServerId,
    address: &str,
    question: Question,
) -> Result<T, String> {
    let exchange = async {
        let tls = endpoint.tls.as_ref().ok_or("this server has no secret")?;
        let mut stream = tls.connect(connect_in_turn(&*endpoint.network, address, 0).await?, server).await?;
        Ok::<T, Failure>(question.ask(&mut *stream).await?)
    };
    let result =
        timeout(STATE_TIMEOUT, exchange).await.unwrap_or_else(|_| Err("it is not responding".into()));
    result.map_err(|error| error.to_string())
}

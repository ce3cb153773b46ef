//! A process with callers of quorate, and perhaps with a server.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bench_harness::process::{Requests, memory};
use futures::TryStreamExt as _;
use futures::stream::FuturesUnordered;
use quorate::{Client, Server};
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::callers::Caller;
use crate::data::{self, MACHINE, Map};
use crate::messages::{Load, Request, Settings, Step, Tasks};

enum Servers {
    Own(Box<Server>),
    Remote(Vec<String>),
}

/// Callers that wait for their start.
struct Armed {
    callers: JoinSet<Result<u64>>,
    deadline: watch::Sender<Option<Instant>>,
    clients: Vec<Client>,
}

/// Starts or finds the servers, and answers the bench's requests.
pub fn serve(runtime: &Runtime) -> Result<()> {
    let (requests, settings) = Requests::open()?;
    let servers = runtime.block_on(Servers::start(settings))?;
    let client = runtime.block_on(servers.client(0))?;
    let mut armed = None;
    requests.answer(|Request(step, load)| {
        runtime.block_on(async {
            Ok(match step {
                Step::Prepare => json!(data::prepare(&client, &load).await?),
                Step::Arm => {
                    armed = Some(Armed::new(&servers, load).await?);
                    json!(())
                }
                Step::Run => json!(armed.take().context("no callers are waiting")?.run(load.seconds).await?),
                Step::Finish(calls) => json!(data::finish(&client, &load, calls).await?),
                Step::PeakMemory => json!(memory(std::process::id(), "VmHWM")?),
            })
        })
    })
}

impl Servers {
    async fn start(settings: Settings) -> Result<Self> {
        Ok(match settings {
            Settings::Embedded { dir, id, members, clients } => Self::Own(
                Server::builder(dir)
                    .members(id, members)
                    .machine::<Map>(MACHINE)
                    .clients(clients)
                    .start()
                    .await?
                    .into(),
            ),
            Settings::Remote { servers } => Self::Remote(servers),
        })
    }

    /// Opens a session that has seen all earlier writes.
    async fn client(&self, number: u16) -> Result<Client> {
        let client = match self {
            Self::Own(server) => server.client()?,
            Self::Remote(servers) => Client::connect(&servers[usize::from(number) % servers.len()]).await?,
        };
        client.sync().await?;
        Ok(client)
    }
}

impl Armed {
    async fn new(servers: &Servers, load: Load) -> Result<Self> {
        let deadline = watch::Sender::new(None);
        let holders = Arc::default();
        let (arming, mut armed) = mpsc::channel(1);
        let mut callers = JoinSet::new();
        let mut clients = Vec::new();
        for index in (load.part..load.clients.min(load.callers)).step_by(load.parts.into()) {
            let client = servers.client(index).await?;
            let caller = |number| {
                let client = if load.tasks == Tasks::Smol { client.independent() } else { client.clone() };
                Caller {
                    client,
                    number,
                    load: load.clone(),
                    holders: Arc::clone(&holders),
                    arming: Some(arming.clone()),
                    deadline: deadline.subscribe(),
                    calls: 0,
                }
                .run()
            };
            let runs = (index..load.callers).step_by(load.clients.into()).map(caller);
            match load.tasks {
                Tasks::Tokio => {
                    for run in runs {
                        callers.spawn(run);
                    }
                }
                // The tasks of tokio only await the results.
                Tasks::Smol => {
                    for run in runs {
                        callers.spawn(smol::spawn(run));
                    }
                }
                Tasks::One => {
                    let runs: FuturesUnordered<_> = runs.collect();
                    callers.spawn(runs.try_fold(0, async |sum, calls| Ok(sum + calls)));
                }
            }
            clients.push(client);
        }
        drop(arming);
        armed.recv().await;
        Ok(Self { callers, deadline, clients })
    }

    async fn run(self, seconds: f64) -> Result<(u64, f64)> {
        let began = Instant::now();
        self.deadline.send_replace(Some(began + Duration::from_secs_f64(seconds)));
        let calls = self.callers.join_all().await.into_iter().sum::<Result<_>>()?;
        let took = began.elapsed().as_secs_f64();
        futures::future::try_join_all(self.clients.iter().map(Client::close)).await?;
        Ok((calls, took))
    }
}

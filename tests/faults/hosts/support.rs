use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use parking_lot::Mutex;
use quorate::client::ClientOptions;
use quorate::{Client, Identity, Node, Server, ServerBuilder, StartError};
use quorate_sim::{Host, World, WorldConfig, check_with};

pub fn check<F: Future<Output = ()>>(seeds: std::ops::Range<u64>, test: impl Fn(World) -> F) {
    check_with(seeds, &WorldConfig::without_servers(), test);
}

pub const fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

type Job = Box<dyn FnOnce(Server) -> futures::future::BoxFuture<'static, Option<Server>> + Send>;

/// A host that runs only a server, and lets the test use it.
pub struct Replica {
    pub host: Host,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    error: Option<StartError>,
    jobs: Vec<Job>,
}

impl Replica {
    /// Starts `app-NUMBER.app` with the usual settings, at its IP address.
    pub fn start(world: &World, number: u32) -> Self {
        Self::with(world, &format!("app-{number}.app"), |builder| builder)
    }

    pub fn three(world: &World) -> [Self; 3] {
        [0, 1, 2].map(|number| Self::start(world, number))
    }

    pub fn with(
        world: &World,
        name: &str,
        change: impl Fn(ServerBuilder) -> ServerBuilder + Send + Sync + 'static,
    ) -> Self {
        let domain = name.split_once('.').unwrap().1.to_owned();
        let usual = move |ip| {
            let builder =
                Server::builder("data").address(format!("{ip}:7100")).seeds([format!("{domain}:7100")]);
            change(builder.secret([7; 32]).replace_after(seconds(10)))
        };
        Self::custom(world, name, usual)
    }

    /// Starts a host with settings of its own.
    pub fn custom(
        world: &World,
        name: &str,
        builder: impl Fn(std::net::IpAddr) -> ServerBuilder + Send + Sync + 'static,
    ) -> Self {
        let state = Arc::<Mutex<State>>::default();
        let shared = Arc::clone(&state);
        let host = world.host(name, move |ip| {
            let (builder, state) = (builder(ip), Arc::clone(&shared));
            async move {
                let mut running =
                    builder.start().await.map_err(|error| state.lock().error = Some(error)).ok();
                while let Some(server) = running {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                    let job = state.lock().jobs.pop();
                    running = if let Some(job) = job { job(server).await } else { Some(server) };
                }
                Ok::<(), String>(())
            }
        });
        Self { host, state }
    }

    /// Runs `job` in the host, once its server has started. The process exits unless `job` hands the server back.
    pub async fn take<T: Send + 'static, F>(&self, job: impl FnOnce(Server) -> F + Send + 'static) -> T
    where
        F: Future<Output = (Option<Server>, T)> + Send + 'static,
    {
        let (sender, result) = oneshot::channel();
        self.state.lock().jobs.push(Box::new(|server| {
            Box::pin(async {
                let (server, result) = job(server).await;
                drop(sender.send(result));
                server
            })
        }));
        result.await.unwrap()
    }

    /// Returns a client of the server that may do everything.
    pub async fn client(&self) -> Client {
        self.client_as(vec![Identity::new("super", "")]).await
    }

    pub async fn client_as(&self, identities: Vec<Identity>) -> Client {
        let options = ClientOptions { identities, ..ClientOptions::new([0; 32]) };
        self.take(|server| async {
            let client = server.client_with(options).unwrap();
            (Some(server), client)
        })
        .await
    }

    pub async fn id(&self) -> u64 {
        self.take(|server| async {
            let id = server.node().server().number();
            (Some(server), id)
        })
        .await
    }

    pub async fn node(&self) -> Node {
        self.take(|server| async {
            let node = server.node().clone();
            (Some(server), node)
        })
        .await
    }

    /// Waits until the replica is ready, as an orchestrator does.
    pub async fn ready(&self, world: &World) {
        let node = self.node().await;
        while !node.is_ready().await.unwrap() {
            world.sleep(Duration::from_millis(10)).await;
        }
    }

    /// Ends the process as at SIGTERM.
    pub async fn stop(&self) {
        self.take(|server| async { (None, server.stop().await) }).await;
        self.host.exited().await;
    }

    /// Returns the ids of the voters, as this server knows them.
    pub async fn voters(&self) -> Vec<u64> {
        let members = self.node().await.members().await.unwrap();
        members.members().filter(|(_, member)| member.voting).map(|(id, _)| id.number()).collect()
    }

    /// Waits until the server serves, and has these voters and observers.
    pub async fn until_members(&self, mut voters: Vec<u64>, mut observers: Vec<u64>) {
        voters.sort_unstable();
        observers.sort_unstable();
        self.take(|server| async move {
            let is_reached = |status: &quorate::peer::Status| {
                let with = |votes| {
                    status
                        .members
                        .members()
                        .filter(move |(_, member)| member.voting == votes)
                        .map(|(id, _)| id.number())
                };
                status.serving
                    && with(true).eq(voters.iter().copied())
                    && with(false).eq(observers.iter().copied())
            };
            server.node().until(is_reached).await.unwrap();
            (Some(server), ())
        })
        .await;
    }

    /// Waits until the start has failed.
    pub async fn error(&self) -> StartError {
        self.host.exited().await;
        self.state.lock().error.take().unwrap()
    }

    /// Returns the files of the directory, apart from the lock.
    pub fn files(&self) -> Vec<String> {
        self.host.disk("data").files().into_iter().filter(|name| name != "lock").collect()
    }
}

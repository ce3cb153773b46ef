//! Checks that two consecutive releases are compatible, in a scripted rollout without faults.
//!
//! The random [rollouts](super::rollout) accept every `OtherTypes`, and never roll back. Here each request that the old release can
//! draw must succeed at every stage, and a higher version is first held and rolled back.

use std::time::Duration;

use quorate::client::{Client, ClientError};
use quorate::machine::Machines;
use quorate::types::{ErrorCode, SeededRng};

use super::NAME;
use super::release::Release;
use super::requests::{Prepared, Requests};
use super::rollout::{PATIENCE, shuffled};
use crate::env::wording::values::describe_value;
use crate::{SimServer, SwarmReport, World, WorldConfig};

/// How many commands each release draws after the restart of a server.
const DRAWS_PER_SERVER: usize = 20;

/// The same before the rollout, and while all servers hold the version. The servers take a snapshot after the first 100 commands.
/// If that fell into the hold, the old build would not have to replay the new commands.
const DRAWS_PER_STAGE: usize = 120;

const KEEP_DECODABLE: &str = "Keep it decodable, because clients with the old build still send it";
const SKIP_NEW_FIELDS: &str = "Give each new field `#[serde(default)]` and `skip_serializing_if`, and keep the serialised \
    names of the other fields and variants";
const BRANCH_ON_VERSION: &str = "For a rollback to work, new variants and fields must have no effect while \
    `Context::version` is the old version";

struct Operator<'a> {
    world: World,
    rng: SeededRng,
    old: &'a dyn Requests,
    /// `None` until the rollout begins.
    new: Option<&'a dyn Requests>,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    Old,
    Held,
    RollingBack,
    RollingOut,
}

/// Rolls out `new` after `old`, and returns an explanation if that fails.
pub(super) fn check(seed: u64, old: &Release, new: &Release) -> Result<(), String> {
    let (Some(old_requests), Some(new_requests)) = (old.requests.as_deref(), new.requests.as_deref()) else {
        return Ok(());
    };
    let config = WorldConfig::default();
    let servers = (config.voters, config.observers);
    let world = World::with(seed, config);
    let mut operator = Operator {
        world: world.clone(),
        rng: world.fork_rng(),
        old: old_requests,
        new: None,
        stage: Stage::Old,
    };
    let mut result = Ok(());
    let story = async { result = operator.run(old, new, new_requests).await };
    let failure = SwarmReport::of_story(&world, servers, story).failure;
    world.end();
    failure.map_or(result, |failure| Err(failure.to_string())).map_err(|what| match operator.stage {
        Stage::Old => format!("before the rollout of {new:?}: {what}"),
        Stage::Held => format!("while {new:?} was rolled out with its version held: {what}"),
        Stage::RollingBack => {
            format!("while {new:?} was rolled back with its version held: {what}\n{BRANCH_ON_VERSION}.")
        }
        Stage::RollingOut => format!("while {new:?} was rolled out: {what}"),
    })
}

impl<'a> Operator<'a> {
    async fn run(
        &mut self,
        old: &Release,
        new: &Release,
        new_requests: &'a dyn Requests,
    ) -> Result<(), String> {
        self.world.set_machines(&old.machines);
        self.send_requests(DRAWS_PER_STAGE).await?;
        self.new = Some(new_requests);
        // Without a higher version there is nothing to hold, and the first new command rules a rollback out.
        if new.version > old.version {
            self.stage = Stage::Held;
            self.deploy(&new.machines.clone().holding(NAME)).await?;
            self.send_requests(DRAWS_PER_STAGE).await?;
            self.stage = Stage::RollingBack;
            self.deploy(&old.machines).await?;
        }
        self.stage = Stage::RollingOut;
        self.deploy(&new.machines).await?;
        for server in self.world.servers() {
            self.demand("the new version is not in effect", async || {
                version_of(&server).await == new.version
            })
            .await?;
        }
        self.send_requests(DRAWS_PER_SERVER).await
    }

    /// Restarts one server after the other with `machines`, and sends requests whenever one has become ready.
    async fn deploy(&mut self, machines: &Machines) -> Result<(), String> {
        for place in shuffled(self.world.servers().len(), &mut self.rng) {
            let server = self.world.server(place as u64 + 1);
            server.set_machines(machines);
            self.demand(&format!("S{} is not ready", server.id()), async || is_ready(&server).await).await?;
            self.send_requests(DRAWS_PER_SERVER).await?;
        }
        Ok(())
    }

    /// Sends the requests of both releases in a new session.
    async fn send_requests(&mut self, draws: usize) -> Result<(), String> {
        let client = self.world.client();
        for _ in 0..draws {
            self.send_old_requests(&client).await?;
            if let Some(new) = self.new {
                let result = new.draw_command(&client, &mut self.rng).result.await;
                if let Some(error) = result.err().filter(|error| !error.is(ErrorCode::OtherTypes)) {
                    return Err(format!("a command of the new release failed: {error}"));
                }
            }
        }
        client.close().await.map_err(|error| format!("a session could not be closed: {error}"))
    }

    /// Sends a command of the old release from both builds, and a query from the old build.
    async fn send_old_requests(&mut self, client: &Client) -> Result<(), String> {
        let command = self.old.draw_command(client, &mut self.rng);
        let translated = self.new.and_then(|new| new.translate_command(client, &command.encoded));
        demand_success(command, "the old release's command", KEEP_DECODABLE).await?;
        if let Some(command) = translated {
            demand_success(command, "an old command that the new build writes as", SKIP_NEW_FIELDS).await?;
        }
        match self.old.draw_query(client, &mut self.rng) {
            Some(query) => demand_success(query, "the old release's query", KEEP_DECODABLE).await,
            None => Ok(()),
        }
    }

    async fn demand(&self, what: &str, holds: impl AsyncFn() -> bool) -> Result<(), String> {
        let deadline = self.world.now() + PATIENCE;
        while !holds().await {
            if self.world.now() > deadline {
                return Err(format!("{what} after {PATIENCE:?}"));
            }
            self.world.sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }
}

/// Sends a request. If a server cannot decode it, the error ends with `advice`.
async fn demand_success(request: Prepared, what: &str, advice: &str) -> Result<(), String> {
    request.result.await.map_err(|error: ClientError| {
        let value = describe_value(&request.encoded);
        match error.is(ErrorCode::OtherTypes) {
            true => format!("the servers reject {what} `{value}` with `OtherTypes`. {advice}"),
            false => format!("{what} `{value}` failed: {error}"),
        }
    })
}

async fn is_ready(server: &SimServer) -> bool {
    let Some(node) = server.node() else { return false };
    node.is_ready().await == Ok(true)
}

async fn version_of(server: &SimServer) -> Option<u16> {
    server.node()?.machines().await.ok()?.iter().find(|machine| machine.name == NAME)?.version
}

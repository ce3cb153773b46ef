//! `quorate members`, `join`, `remove` and `replace`: show and change the members of the running ensemble.
//!
//! These commands send their requests to the admin server of a running member. `members` also reaches embedded servers.

use std::error::Error;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use quorate::ServerId;
use quorate::hooks::MemberReport;
use quorate::peer::{Ensemble, MemberChange};
use quorate::transport::tcp::{LinkError, TcpConfig};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::admin::{PENDING, command};
use crate::config::ServerSettings;
use crate::console::{self, errln, outln};
use crate::embedded::SecretOptions;
use crate::holders::printable;
use crate::run::peer_security;
use crate::setup::Setup;

/// The options of `quorate members`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct MembersOptions {
    /// The configuration file of a running member, or the address of an embedded server
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    #[command(flatten)]
    secret: SecretOptions,
    /// Set how many replicas of an embedded ensemble vote
    #[arg(long, value_name = "NUMBER")]
    voters: Option<usize>,
}

/// The options of `quorate join`.
#[derive(clap::Args, Clone, Debug)]
pub struct JoinOptions {
    /// The configuration file of a running member
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    /// The new servers, as in the configuration: server.4=zk4.example:2888:3888, with :observer for an observer
    #[arg(value_name = "SERVER", required = true)]
    servers: Vec<String>,
}

/// The options of `quorate remove`.
#[derive(clap::Args, Clone, Debug)]
pub struct RemoveOptions {
    /// The configuration file of a running member
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    /// The ids of the servers to remove
    #[arg(value_name = "NUMBER", required = true, value_parser = number)]
    servers: Vec<u64>,
}

/// The options of `quorate replace`.
#[derive(clap::Args, Clone, Debug)]
pub struct ReplaceOptions {
    /// The configuration file of a running member
    #[arg(value_name = "ZOO_CFG")]
    config: PathBuf,
    /// The id of the server to remove
    #[arg(value_name = "NUMBER", value_parser = number)]
    old: u64,
    /// The new server, as in the configuration: server.4=zk4.example:2888:3888
    #[arg(value_name = "SERVER")]
    new: String,
}

/// Prints the members, or sets the number of voters.
pub(crate) async fn main(MembersOptions { config, secret, voters }: MembersOptions) -> ExitCode {
    console::outcome(match (secret.operator(&config), voters) {
        (Ok(None), None) => return show(config).await,
        (Ok(None), Some(_)) => Err("--voters is for embedded servers; use `join` and `remove`".into()),
        (Ok(Some(operator)), None) => {
            operator.members().await.map(|members| table(&members)).map_err(Into::into)
        }
        (Ok(Some(operator)), Some(voters)) => {
            let text =
                format!("The ensemble will have {voters} voters, as soon as enough replicas are running.\n");
            operator.set_voters(voters).await.map(|()| text).map_err(Into::into)
        }
        (Err(error), _) => Err(error),
    })
}

/// Returns a line for each member of an embedded ensemble, and then one for each problem.
fn table(members: &[MemberReport]) -> String {
    let row = |cells: [&str; 5]| {
        let [server, address, role, zone, state] = cells.map(printable);
        format!("{server:>6}  {address:<24}  {role:<8}  {zone:<12}  {state}\n")
    };
    let mut text = row(["server", "address", "role", "zone", "state"]);
    let mut problems = String::new();
    for MemberReport { server, address, votes, state, .. } in members {
        let server = server.number().to_string();
        let own = state.as_ref().ok();
        let role = match own {
            Some(own) if own.leads => "leader",
            _ if *votes => "voter",
            _ => "observer",
        };
        let state = state
            .as_ref()
            .map_or_else(String::as_str, |own| if own.is_ready { "ready" } else { "not ready" });
        text += &row([
            &server,
            address,
            role,
            own.and_then(|own| own.zone.as_deref()).unwrap_or_default(),
            state,
        ]);
        for problem in own.iter().flat_map(|own| &own.problems) {
            problems += &format!("problem of server {server}: {}\n", printable(problem));
        }
    }
    text + &problems
}

/// Prints the members.
pub async fn show(config: PathBuf) -> ExitCode {
    let members = run_blocking(move || ask_members(&Setup::load(&config)?.settings));
    members.await.map_or(ExitCode::FAILURE, |text| console::result(&format!("{text}\n")))
}

/// Adds servers, or gives members another role or address.
pub async fn join(options: JoinOptions) -> ExitCode {
    finish(move || change(&options.config, &MemberChange::add(parse(&options.servers.join("\n"))?))).await
}

/// Removes servers.
pub async fn remove(options: RemoveOptions) -> ExitCode {
    let servers = options.servers.into_iter().map(ServerId::new);
    let removal = MemberChange::remove(servers);
    finish(move || change(&options.config, &removal)).await
}

/// Adds a server, and removes another one in the same step.
pub async fn replace(options: ReplaceOptions) -> ExitCode {
    finish(move || {
        let old = ServerId::new(options.old);
let new = parse(&options.new)?;
        if new.member(old).is_some() {
            return Err(format!(
                "the new server has the id {old} too; give it a different id, because the old server {old} may have acknowledged \
                 writes that the new one lacks"
            )
            .into());
        }
        change(&options.config, &MemberChange { remove: vec![old], ..MemberChange::add(new) })
    })
    .await
}

fn number(text: &str) -> Result<u64, &'static str> {
    text.trim_prefix("server.").parse().map_err(|_| "write the server id, for example 4")
}

fn parse(servers: &str) -> Result<Ensemble, Box<dyn Error>> {
    let servers: Ensemble = servers.parse()?;
    let unreachable = servers.members().find(|(server, _)| servers.address(*server).is_none());
    if let Some((server, _)) = unreachable {
        return Err(format!("server {server} has no address; write server.{server}=host:2888:3888").into());
    }
    Ok(servers)
}

fn ask_members(settings: &ServerSettings) -> Result<String, Box<dyn Error>> {
    let (code, body) = command::ask(settings, "/members", None)?;
    let text = command::text(body)?;
    if code == 200 { Ok(text) } else { Err(text.into()) }
}

/// Refuses a new address at which another server answers. An address without an answer is allowed, because its server
/// may start or move later.
fn check_addresses(
    Setup { plan, .. }: &Setup,
    current: &Ensemble,
    members: &Ensemble,
) -> Result<(), Box<dyn Error>> {
    let Some(peers) = &plan.peers else { return Ok(()) };
    let cluster = plan.node.peer.cluster;
    let unused = (Ipv4Addr::LOCALHOST, 0).into();
    let security = peer_security(peers)?;
    let config = TcpConfig::new(cluster, plan.server(), unused, peers.addresses.clone(), security);
    for (server, _) in members.members() {
        let old = current.address(server).map(|line| &line.quorum);
        let new = members.address(server).map(|line| &line.quorum);
        if new == old {
            continue;
        }
        let Some(address) = new else { continue };
        match Handle::current().block_on(config.probe(server, &address.to_string())) {
            Ok(()) => {}
            Err(error @ (LinkError::Refused(_) | LinkError::Tls(_))) => {
                return Err(format!(
                    "nothing was changed, because the server at {address} is not server {server} of this ensemble ({error}); \
                     use the id in that server's myid file"
                )
                .into());
            }
            Err(error) => {
                errln!("server {server} does not answer at {address} yet, so start it there: {error}")
            }
        }
    }
    Ok(())
}

/// Changes the members, and waits until this is complete.
fn change(config: &Path, change: &MemberChange) -> Result<String, Box<dyn Error>> {
    let setup = Setup::load(config)?;
    let settings = &setup.settings;
    let text = ask_members(settings)?;
    let (current, next) =
        text.split_once(PENDING).map_or((&*text, None), |(current, next)| (current, Some(next)));
    let current: Ensemble = current.parse()?;
    let next: Option<Ensemble> = next.map(str::parse).transpose()?;
    change.check_ids(&current, next.as_ref())?;
    check_addresses(&setup, &current, &change.apply(&current)?)?;
    let request = serde_json::to_vec(change)?;
    loop {
        let (code, body) = command::ask(settings, "/members", Some(&request))?;
        match (code, command::text(body)?) {
            (200, members) => return Ok(format!("The members are now:\n{members}")),
            (202, _) => {
                errln!(
                    "waiting until the new servers have caught up with the leader; to cancel, run `quorate remove` with their ids"
                )
            }
            (_, reason) => return Err(reason.into()),
        }
    }
}

async fn finish(run: impl FnOnce() -> Result<String, Box<dyn Error>> + Send + 'static) -> ExitCode {
    let Some(text) = run_blocking(run).await else { return ExitCode::FAILURE };
    outln!("{text}");
    ExitCode::SUCCESS
}

/// Returns the text of `run`, or prints its error.
async fn run_blocking(
    run: impl FnOnce() -> Result<String, Box<dyn Error>> + Send + 'static,
) -> Option<String> {
    let result = spawn_blocking(|| run().map_err(|error| error.to_string())).await;
    let result = result.unwrap_or_else(|error| Err(error.to_string()));
    result.inspect_err(|error| errln!("quorate: {error}")).ok()
}

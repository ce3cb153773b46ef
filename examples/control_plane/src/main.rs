use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use quorate::{Server, backup::BackupSchedule, service::BoxError};
use quorate_control_plane::{controller::Orchestrator, replica};

/// Runs one replica in the current directory, which needs the file `secret` and the directory `backups`.
#[derive(clap::Parser)]
struct Options {
    address: SocketAddr,
    #[arg(required = true)]
    seeds: Vec<String>,
    #[arg(long, default_value_t = 3_600)]
    backup_seconds: u64,
    /// The backup from which an empty replica starts a new ensemble.
    #[arg(long)]
    restore: Option<PathBuf>,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt::init();
    let Options { address, seeds, backup_seconds, restore } = clap::Parser::parse();
    let secret = std::fs::read("secret").map_err(|error| format!("the file `secret`: {error}"))?;
    let builder =
        Server::builder(format!("data/{}", address.port())).address(address.to_string()).seeds(seeds);
    let builder = builder
        .secret(secret)
        .backups(BackupSchedule::new("backups").interval(Duration::from_secs(backup_seconds)));
    let builder = restore.into_iter().fold(builder, |builder, file| builder.found_from(file));
    let orchestrator: Orchestrator = Arc::new(|token, wanted| {
        tracing::info!(token, ?wanted, "a real orchestrator would apply this");
        Box::pin(async { Ok(()) })
    });
    replica::run(builder, tokio::net::TcpListener::bind(address).await?, orchestrator).await
}

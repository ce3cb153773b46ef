//! Clients that check an ensemble from outside. `tests/deployments/test_replicas.py` runs them while it starts and ends replicas.

use std::error::Error;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use quorate::Client;
use tokio::time::sleep;

type Result = std::result::Result<(), Box<dyn Error>>;

/// Writes to an ensemble, or prints what it has stored.
#[derive(Parser)]
#[command(name = "probe")]
struct Options {
    action: Action,
    /// The servers' addresses for clients, separated by commas
    servers: String,
}

#[derive(Clone, Copy, ValueEnum)]
enum Action {
    /// Create one node after the other, for ever, and print the name of each once it is acknowledged
    Write,
    /// Print the names of the nodes that `write` has created
    Written,
    /// Print the members of the ensemble
    Members,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let Options { action, servers } = Options::parse();
    let client = Client::connect(&servers).await?;
    client.sync().await?;
    match action {
        Action::Write => return write(client, &servers).await,
        Action::Written => println!("{}", client.children("/written").await?.names.to_vec().join("\n")),
        Action::Members => println!("{}", client.get("/zookeeper/config").await?.text()?),
    }
    Ok(client.close().await?)
}

async fn write(mut client: Client, servers: &str) -> Result {
    client.put("/written", "").await?;
    for number in 0_u64.. {
        match client.create(format!("/written/{number}"), "").await {
            Ok(_) => println!("{number}"),
            Err(error) => {
                eprintln!("write {number}: {error}");
                client = Client::connect(servers).await?;
            }
        }
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

//! Clients that check the service from outside. `tests/interop/replicas.py` runs them while it starts and ends replicas.

use std::time::Duration;

use quorate::Client;
use tokio::time::sleep;

use super::service::Result;

/// Creates one node after the other, for ever. Prints the name of each once it is acknowledged.
pub async fn write(servers: &str) -> Result {
    let mut client = Client::connect(servers).await?;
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

/// Prints the names of the nodes that [`write`] has created.
pub async fn written(servers: &str) -> Result {
    let client = Client::connect(servers).await?;
    client.sync().await?;
    println!("{}", client.children("/written").await?.names.to_vec().join("\n"));
    Ok(client.close().await?)
}

/// Prints the members of the ensemble.
pub async fn members(servers: &str) -> Result {
    let client = Client::connect(servers).await?;
    client.sync().await?;
    println!("{}", String::from_utf8_lossy(&client.get("/zookeeper/config").await?.bytes()));
    Ok(client.close().await?)
}

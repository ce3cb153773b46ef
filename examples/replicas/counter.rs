//! The work of the example: the owner of each shard counts its jobs, and the scheduler counts its rounds.

use std::time::Duration;

use quorate::recipes::{Config, RecipeError, Shard, Term};
use quorate::{Client, ErrorCode};
use tokio::time::sleep;

use super::service::App;

/// Calls its function with the shard and the new count after each job.
pub struct Counter<F>(pub F);

impl<F: Fn(&Shard, u64) + Sync> App for Counter<F> {
    async fn work(&self, client: &Client, shard: Shard, pause: &Config<u64>) {
        let path = format!("/app/jobs-{}", shard.number());
        loop {
            let job = async {
                let count = read_count(client, &path).await? + 1;
                // Refused if the shard has moved meanwhile, for example while this process was paused.
                shard.write(|multi| multi.put(&path, count.to_string())).await?;
                Ok::<_, RecipeError>(count)
            };
            if let Ok(count) = job.await {
                self.0(&shard, count);
            }
            sleep(Duration::from_millis(*pause.get())).await;
        }
    }

    async fn schedule(&self, term: Term, pause: &Config<u64>) {
        for round in 1..=u64::MAX {
            let note = format!("round {round}, every {} ms", pause.get());
            // If the term has ended, this future is about to be dropped.
            drop(term.write(|multi| multi.put("/app/round", note)).await);
            sleep(Duration::from_millis(*pause.get())).await;
        }
    }
}

pub async fn read_count(client: &Client, path: &str) -> Result<u64, RecipeError> {
    match client.get(path).await {
        Err(error) if error.is(ErrorCode::NoNode) => Ok(0),
        node => Ok(String::from_utf8_lossy(&node?.bytes()).parse().unwrap_or_default()),
    }
}

//! The process of one replica of the service.

use std::io;
use std::sync::Arc;

use anyhow::Result;
use rustix::process::{Signal, set_parent_process_death_signal};
use serde_json::to_string;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::messages::{Load, Outcome, Request, Settings};
use crate::postgres_table::PostgresTable;
use crate::quorate_queue::QuorateQueue;
use crate::workload::Workload;

/// What a replica needs of a system. `index` is the number of a producer or a handler.
pub trait WorkQueue: Send + Sync + 'static {
    async fn fill(&self, items: u32) -> Result<()>;
    async fn depth(&self) -> Result<u64>;
    fn put(&self, index: usize) -> impl Future<Output = Result<()>> + Send;
    /// Passes one item after the other to `workload`. Returns only after an error.
    fn consume(&self, index: usize, workload: Arc<Workload>) -> impl Future<Output = Result<()>> + Send;
}

/// Reads the settings and then the requests from stdin, and answers each line with a line.
pub fn serve(runtime: &Runtime) -> Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    match serde_json::from_str(&line)? {
        Settings::Quorate { dir, id, members } => {
            answer_all(runtime, runtime.block_on(QuorateQueue::start(dir, id, members))?)
        }
        Settings::Postgres { connection } => {
            answer_all(runtime, runtime.block_on(PostgresTable::connect(&connection))?)
        }
    }
}

fn answer_all(runtime: &Runtime, queue: impl WorkQueue) -> Result<()> {
    let queue = Arc::new(queue);
    println!("{}", to_string(&())?);
    for line in io::stdin().lines() {
        let answer = match serde_json::from_str(&line?)? {
            Request::Fill(items) => to_string(&runtime.block_on(queue.fill(items))?)?,
            Request::Run(load) => to_string(&runtime.block_on(run(&queue, load))?)?,
            Request::Depth => to_string(&runtime.block_on(queue.depth())?)?,
        };
        println!("{answer}");
    }
    Ok(())
}

async fn run(queue: &Arc<impl WorkQueue>, load: Load) -> Result<Outcome> {
    let workload = Arc::new(Workload::start(load));
    let (mut handlers, mut producers) = (JoinSet::new(), JoinSet::new());
    for index in 0..usize::from(load.handlers) {
        let (shared, work) = (Arc::clone(queue), Arc::clone(&workload));
        handlers.spawn(async move { shared.consume(index, work).await });
        let (shared, work) = (Arc::clone(queue), Arc::clone(&workload));
        producers.spawn(async move { work.produce(|| shared.put(index)).await });
    }
    let processor_time = workload.finish().await?;
    while let Some(produced) = producers.join_next().await {
        produced??;
    }
    if let Some(failure) = handlers.try_join_next() {
        failure??;
    }
    // The handlers may still have to delete their last items.
    handlers.detach_all();
    Ok(workload.outcome(processor_time))
}

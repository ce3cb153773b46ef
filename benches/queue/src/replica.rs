//! The process of one replica of the service.

use std::sync::Arc;

use anyhow::Result;
use bench_harness::process::Requests;
use serde_json::json;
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

/// Opens the queue, and answers the bench's requests.
pub fn serve(runtime: &Runtime) -> Result<()> {
    let (requests, settings) = Requests::open()?;
    match settings {
        Settings::Quorate { dir, id, members } => {
            answer_all(runtime, requests, runtime.block_on(QuorateQueue::start(dir, id, members))?)
        }
        Settings::Postgres { connection } => {
            answer_all(runtime, requests, runtime.block_on(PostgresTable::connect(&connection))?)
        }
    }
}

fn answer_all(runtime: &Runtime, requests: Requests, queue: impl WorkQueue) -> Result<()> {
    let queue = Arc::new(queue);
    requests.answer(|request| {
        Ok(match request {
            Request::Fill(items) => json!(runtime.block_on(queue.fill(items))?),
            Request::Run(load) => json!(runtime.block_on(run(&queue, load))?),
            Request::Depth => json!(runtime.block_on(queue.depth())?),
        })
    })
}

async fn run(queue: &Arc<impl WorkQueue>, load: Load) -> Result<Outcome> {
    let workload = Arc::new(Workload::start(load));
    let mut handlers = JoinSet::new();
    let mut producers = JoinSet::new();
    for index in 0..usize::from(load.handlers) {
        let shared = Arc::clone(queue);
        let work = Arc::clone(&workload);
        handlers.spawn(async move { shared.consume(index, work).await });
        let shared = Arc::clone(queue);
        let work = Arc::clone(&workload);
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

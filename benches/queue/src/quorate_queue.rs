//! A service with an embedded server and a queue. This file uses only the API of 0.1.8, so that the bench builds with that release too.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quorate::Server;
use quorate::recipes::Queue;
use quorate::service::{ServiceHandle, SessionScope};
use tokio::sync::mpsc;

use crate::messages::ITEM;
use crate::replica::WorkQueue;
use crate::workload::Workload;

const PUTS_IN_FLIGHT: usize = 200;

pub struct QuorateQueue {
    session: SessionScope,
    queue: Queue,
}

impl QuorateQueue {
    pub async fn start(dir: PathBuf, id: u64, members: Vec<(u64, String)>) -> Result<Self> {
        let (sender, mut sessions) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            // `sessions` is dropped after the first, so an expired session stops the service, and the turn fails.
            let set_up = |session| std::future::ready(sender.send(session).map_err(Into::into));
            let builder = Server::builder(dir).members(id, members);
            if let Err(error) = ServiceHandle::new().run(builder, pending(), set_up).await {
                eprintln!("replica {id} stopped: {error}");
            }
        });
        let session: SessionScope = sessions.recv().await.context("the service did not start")?;
        let queue = Queue::new(session.client(), "/items")?;
        // The response shows that the session is open.
        queue.len().await?;
        Ok(Self { session, queue })
    }
}

impl WorkQueue for QuorateQueue {
    async fn fill(&self, items: u32) -> Result<()> {
        let puts = stream::iter(0..items).map(|_| self.put(0));
        puts.buffer_unordered(PUTS_IN_FLIGHT).try_collect().await
    }

    async fn depth(&self) -> Result<u64> {
        Ok(self.queue.len().await? as u64)
    }

    async fn put(&self, _: usize) -> Result<()> {
        Ok(self.queue.put(ITEM).await?)
    }

    async fn consume(&self, _: usize, workload: Arc<Workload>) -> Result<()> {
        self.session.consume(self.queue.clone(), move |item| {
            let workload = Arc::clone(&workload);
            async move {
                workload.handle().await;
                drop(item);
                Ok(())
            }
        });
        pending().await
    }
}

//! What one caller of each feature does. `CuratorCallers.java` does the same with Curator.

use std::future::pending;
use std::hint::black_box;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use quorate::recipes::{
    Barrier, Config, Counter, DoubleBarrier, Group, Leadership, Lock, Mirror, MultiLock, Queue, Registry,
    RwLock, Semaphore, Shards, SharedValue,
};
use quorate::{Client, ExpectedVersion};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use crate::data::{MACHINE, Map, SERVICE, SMALL};
use crate::messages::{Feature, Load, Tasks};

pub struct Caller {
    pub client: Client,
    pub number: u16,
    pub load: Load,
    /// How many callers of this process hold the lock or a permit.
    pub holders: Arc<AtomicUsize>,
    /// Dropped once the caller is ready.
    pub arming: Option<mpsc::Sender<()>>,
    /// When the callers stop, once they have started.
    pub deadline: watch::Receiver<Option<Instant>>,
    pub calls: u64,
}

impl Caller {
    /// Returns whether to make another call. The first time, waits for the start.
    async fn next(&mut self) -> Result<bool> {
        self.arming = None;
        let deadline = *self.deadline.wait_for(Option::is_some).await?;
        let goes_on = match self.load.feature {
            // All members must make the same number of calls.
            Feature::DoubleBarrier => self.calls < (100 / u64::from(self.load.callers)).max(2),
            _ => self.calls == 0 || Some(Instant::now()) < deadline,
        };
        self.calls += u64::from(goes_on);
        Ok(goes_on)
    }

    /// Returns whether the current call is a write, for a feature that may mix reads and writes.
    fn writes(&self) -> bool {
        let turn = self.calls + u64::from(self.number);
        match self.load.feature {
            Feature::Query => false,
            Feature::Command => true,
            Feature::MostlyGets => turn.is_multiple_of(20),
            _ => turn.is_multiple_of(2),
        }
    }

    /// Fails if more than `limit` callers hold something at the same time.
    async fn hold(holders: &AtomicUsize, limit: usize) -> Result<()> {
        ensure!(holders.fetch_add(1, Ordering::Relaxed) < limit, "there are more than {limit} holders");
        tokio::task::yield_now().await;
        holders.fetch_sub(1, Ordering::Relaxed);
        Ok(())
    }

    /// Returns the number of calls.
    pub async fn run(mut self) -> Result<u64> {
        let client = &self.client.clone();
        let holders = &*Arc::clone(&self.holders);
        let Load { feature, path, callers, size, .. } = self.load.clone();
        let own = &format!("{path}/own-{}", self.number);
        let shared = &format!("{path}/shared");
        let number = self.number;
        let size = size as usize;
        let data = "x".repeat(size);
        client.put(own, &data).await?;
        macro_rules! repeat {
            ($call:expr) => {
                while self.next().await? {
                    $call;
                }
            };
        }
        match feature {
            Feature::Get => repeat!(ensure!(client.get(own).await?.bytes() == data)),
            Feature::LinearizableGet => repeat!(client.get(own).linearizable().await?),
            Feature::Set => repeat!(client.set(own, &data).await?),
            Feature::MixedOwnKeys | Feature::MixedOneKey | Feature::MostlyGets => {
                let key = if feature == Feature::MixedOwnKeys { own } else { shared };
                client.put(key, &data).await?;
                repeat!(if self.writes() {
                    client.set(key, &data).await?;
                } else {
                    ensure!(client.get(key).await?.bytes() == data);
                });
            }
            Feature::CreateAndDelete => {
                repeat!(client.delete(&client.create(format!("{own}/child"), &data).await?.path).await?)
            }
            Feature::Multi => repeat!(
                (0..10).fold(client.multi(), |multi, _| multi.set(own, &data, ExpectedVersion::Any)).await?
            ),
            Feature::Watch => repeat!({
                let found = client.get(own).watch().await?;
                client.set(own, SMALL).await?;
                found.watch.await?
            }),
            Feature::Children => repeat!(ensure!(client.children(shared).await?.names.len() == size)),
            Feature::Entries => repeat!({
                let mut after = Some(Box::default());
                let mut count = 0;
                while let Some(name) = after {
                    let page = client.entries(shared).after(name).await?;
                    count += page.entries.len();
                    after = page.next;
                }
                ensure!(count == size)
            }),
            Feature::Command | Feature::Query | Feature::MixedMachine => {
                let map = client.machine::<Map>(MACHINE);
                map.send((number, data.clone())).await?;
                repeat!(if self.writes() {
                    map.send((number, data.clone())).await?;
                } else {
                    ensure!(map.query(number).await?.as_ref() == Some(&data));
                });
            }
            Feature::Lock => repeat!({
                let guard = Lock::new(client, shared)?.acquire().await?;
                Self::hold(holders, 1).await?;
                guard.release().await?
            }),
            Feature::FreeLock => repeat!(Lock::new(client, own)?.acquire().await?.release().await?),
            Feature::ReadLock => repeat!(RwLock::new(client, shared)?.read().await?.release().await?),
            Feature::MultiLock => repeat!(
                MultiLock::new(client, (0..5).map(|index| format!("{own}/{index}")))?
                    .acquire()
                    .await?
                    .release()
                    .await?
            ),
            Feature::Leadership => {
                repeat!(Leadership::new(client, shared)?.lead(|_| Self::hold(holders, 1)).await??)
            }
            Feature::Semaphore | Feature::TightSemaphore => repeat!({
                let permits = if feature == Feature::Semaphore { 100 } else { 3 };
                let permit = Semaphore::new(client, shared, permits)?.acquire().await?;
                Self::hold(holders, permits).await?;
                permit.release().await?
            }),
            Feature::Counter => repeat!(Counter::new(client, shared)?.add(1).await?),
            Feature::SharedValue => repeat!(SharedValue::new(client, shared)?.update(|_| Some(&data)).await?),
            Feature::Put => repeat!(Queue::new(client, shared)?.put(&data).await?),
            Feature::BoundedPut => {
                repeat!(Queue::new(client, shared)?.with_bound(10_000_000).put(SMALL).await?)
            }
            Feature::Consumer => {
                let queue = Queue::new(client, shared)?;
                let mut consumer = queue.consumer();
                repeat!({
                    let item = consumer.take().await?;
                    queue.put(item.data()).await?;
                    item.done().await?
                });
            }
            Feature::Barrier => repeat!({
                let barrier = Barrier::new(client, format!("{own}/barrier"))?;
                barrier.create().await?;
                barrier.remove().await?;
                barrier.wait().await?
            }),
            Feature::DoubleBarrier => repeat!(
                DoubleBarrier::new(client, format!("{shared}-{}", self.calls), callers.into())?
                    .enter()
                    .await?
                    .leave()
                    .await?
            ),
            Feature::OpenMirror => {
                repeat!(ensure!(Mirror::of_children(client, shared).await?.0.nodes().len() >= size))
            }
            Feature::FollowMirror => {
                let node = format!("{shared}/caller-{number}");
                let (mirror, mut changes) = Mirror::of_children(client, shared).await?;
                repeat!({
                    let written = client.put(&node, SMALL).await?;
                    while mirror.get(&node).is_none_or(|node| node.stat.mzxid < written.mzxid) {
                        changes.next().await.context("the changes have ended")??;
                    }
                });
            }
            Feature::MirrorBurst => {
                let nodes: Vec<_> = (0..size).map(|index| format!("{own}/{index}")).collect();
                let last = nodes.last().context("a burst needs nodes")?;
                write_all(client, &nodes, "0").await?;
                let (mirror, mut changes) = Mirror::of_children(client, own).await?;
                repeat!({
                    let data = format!("{:100}", self.calls);
                    write_all(client, &nodes, &data).await?;
                    while mirror.get(last).is_none_or(|node| node.bytes() != data) {
                        changes.next().await.context("the changes have ended")??;
                    }
                });
            }
            Feature::Config => {
                client.set(own, "0").await?;
                let (config, mut changes) = Config::open(client, own, 0).await?;
                repeat!({
                    client.set(own, self.calls.to_string()).await?;
                    while *config.get() != self.calls {
                        changes.next().await.context("the changes have ended")??;
                    }
                });
            }
            Feature::Group => {
                let group = Group::new(client, shared)?;
                let mut members = group.members();
                members.current().await?;
                repeat!({
                    let member = group.join(&number).await?;
                    ensure!(members.current().await?.iter().rev().any(|known| known.path == *member.path()));
                    member.release().await?
                });
            }
            Feature::Registry => {
                let mut instances = Registry::new(client, shared)?.instances(SERVICE)?;
                ensure!(instances.current().await?.len() == size);
                repeat!(instances.round_robin().await?.context("there is no instance")?);
            }
            Feature::Route => {
                ensure!(self.load.tasks != Tasks::Smol, "this load needs tokio");
                let shards = Shards::new(client, shared, size as u32)?;
                let router = shards.router().await?;
                // The session's end stops this, after the measured time.
                if number == 0 {
                    tokio::spawn(async move { shards.serve("10.0.0.1:80", |_| pending()).await });
                }
                for shard in 0..size as u32 {
                    while router.owner(shard).is_none() {
                        sleep(Duration::from_millis(50)).await;
                    }
                }
                repeat!(black_box(router.owner_of(self.calls.to_be_bytes())));
            }
        }
        Ok(self.calls)
    }
}

/// Writes `data` to all nodes, with a thousand in each transaction.
async fn write_all(client: &Client, nodes: &[String], data: &str) -> Result<()> {
    for some in nodes.chunks(1_000) {
        some.iter().fold(client.multi(), |multi, node| multi.put(node, data)).await?;
    }
    Ok(())
}

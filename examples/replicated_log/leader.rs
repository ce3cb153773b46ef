//! A broker while it leads. One loop handles all requests, so nothing is acknowledged while the in-sync set changes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::service::BoxError;
use quorate::{Client, ErrorCode};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::io::net::TcpListener;
use crate::log::{Log, Record};
use crate::partition::{Broker, PARTITION, Partition};
use crate::wire::{Connection, Fetch, Request, Response};

/// How long a fetch waits for new records at most.
const TICK: Duration = Duration::from_millis(250);

/// A follower that has not fetched for this long leaves the in-sync set.
const MAX_SILENCE: Duration = Duration::from_secs(1);

const MAX_RECORDS: usize = 256;
const MAX_VALUE_LEN: usize = 32 << 10;

type Reply = oneshot::Sender<Response>;

struct Leader<'a> {
    id: u64,
    partition: Partition,
    log: &'a mut Log,
    began: Instant,
    /// The end of the log when this epoch began. An earlier leader may have acknowledged all of that.
    epoch_start: usize,
    followers: BTreeMap<u64, Follower>,
    /// The clients that wait for their acknowledgement, by offset.
    appends: BTreeMap<usize, Reply>,
}

struct Follower {
    /// The end of its durable log, which equals this one's up to there.
    end: usize,
    heard: Instant,
    /// Its fetch, if that waits for new records.
    waiting: Option<Reply>,
}

/// Leads in the epoch of `partition`. Returns if a different leader has been chosen.
pub async fn lead(
    client: &Client,
    own: &Broker,
    partition: Partition,
    log: &mut Log,
) -> Result<(), BoxError> {
    tracing::info!("broker {} leads in epoch {}, from offset {}", own.id, partition.epoch, log.end());
    let listener = TcpListener::bind(&own.address).await?;
    let (send_request, mut requests) = mpsc::channel(1);
    let mut connections = JoinSet::new();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut leader = Leader {
        id: own.id,
        partition,
        began: Instant::now(),
        epoch_start: log.end(),
        log,
        followers: BTreeMap::new(),
        appends: BTreeMap::new(),
    };
    loop {
        tokio::select! {
            biased;
            _ = ticks.tick() => leader.answer_fetches(),
            accepted = listener.accept() => drop(connections.spawn(serve(Connection(accepted?.0), send_request.clone()))),
            Some(_) = connections.join_next() => {}
            Some((request, reply)) = requests.recv() => leader.handle(request, reply).await?,
        }
        if !leader.update_in_sync(client).await? {
            return Ok(());
        }
        leader.acknowledge();
    }
}

/// Passes the requests of one connection to the leader. Closes the connection if the leader drops a request.
async fn serve(mut connection: Connection, requests: mpsc::Sender<(Request, Reply)>) -> Result<(), BoxError> {
    connection.0.set_nodelay(true)?;
    loop {
        let (reply, response) = oneshot::channel();
        requests.send((connection.receive().await?, reply)).await?;
        connection.send(&response.await?).await?;
    }
}

impl Leader<'_> {
    async fn handle(&mut self, request: Request, reply: Reply) -> Result<(), BoxError> {
        match request {
            Request::Append(value) if value.len() <= MAX_VALUE_LEN => {
                self.appends.insert(self.log.end(), reply);
                self.log.append(vec![Record { epoch: self.partition.epoch, value }]).await?;
                self.answer_fetches();
            }
            Request::Read(from) => drop(reply.send(records(self.log, from, self.committed()))),
            Request::Fetch(fetch) if fetch.epoch == self.partition.epoch => self.handle_fetch(fetch, reply),
            Request::Append(_) | Request::Fetch(_) => {}
        }
        Ok(())
    }

    fn handle_fetch(&mut self, fetch: Fetch, reply: Reply) {
        if let Some(last) = fetch.end.checked_sub(1)
            && self.log.records().get(last).map(|record| record.epoch) != fetch.last_epoch
        {
            // The follower has the end of an epoch that this leader never got.
            let shared = self.log.records().partition_point(|record| Some(record.epoch) <= fetch.last_epoch);
            return drop(reply.send(Response::Truncate(shared.min(last))));
        }
        let mut follower = Follower { end: fetch.end, heard: Instant::now(), waiting: None };
        if fetch.end < self.log.end() {
            drop(reply.send(records(self.log, fetch.end, self.log.end())));
        } else {
            follower.waiting = Some(reply);
        }
        self.followers.insert(fetch.broker, follower);
    }

    fn answer_fetches(&mut self) {
        for follower in self.followers.values_mut() {
            if let Some(reply) = follower.waiting.take() {
                drop(reply.send(records(self.log, follower.end, self.log.end())));
            }
        }
    }

    /// Returns the offset before which all brokers that are in sync have the records.
    fn committed(&self) -> usize {
        let others = self.partition.in_sync.iter().filter(|broker| **broker != self.id);
        let ends = others.map(|broker| self.followers.get(broker).map_or(0, |follower| follower.end));
        ends.fold(self.log.end(), usize::min)
    }

    fn acknowledge(&mut self) {
        for (offset, reply) in self.appends.extract_if(..self.committed(), |_, _| true) {
            drop(reply.send(Response::Appended(offset)));
        }
    }

    /// Removes the silent followers from the in-sync set, and adds those that have caught up. Returns `false` if this epoch has ended.
    async fn update_in_sync(&mut self, client: &Client) -> Result<bool, BoxError> {
        let needed = self.committed().max(self.epoch_start);
        let mut in_sync = BTreeSet::from([self.id]);
        for broker in self.partition.in_sync.iter().chain(self.followers.keys()) {
            let follower = self.followers.get(broker);
            let is_silent = follower.map_or(self.began, |follower| follower.heard).elapsed() > MAX_SILENCE;
            let has_caught_up = follower.is_some_and(|follower| follower.end >= needed);
            if !is_silent && (has_caught_up || self.partition.in_sync.contains(broker)) {
                in_sync.insert(*broker);
            }
        }
        if in_sync == self.partition.in_sync {
            return Ok(true);
        }
        // The new set counts only once it is stored, because the controller chooses the next leader from the stored one.
        let next = Partition { in_sync, ..self.partition.clone() };
        match client.set(PARTITION, next.encode()?).version(next.version).await {
            Ok(stat) => self.partition = Partition { version: stat.version, ..next },
            Err(error) if error.is(ErrorCode::BadVersion) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        Ok(true)
    }
}

fn records(log: &Log, from: usize, end: usize) -> Response {
    let wanted = log.records().get(from..end).unwrap_or_default();
    Response::Records(wanted.iter().take(MAX_RECORDS).cloned().collect())
}

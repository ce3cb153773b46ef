//! The load generator. It runs on one thread, with a task for each connection.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::Result;
use bench_harness::zookeeper::Operation;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, timerfd_create, timerfd_settime,
};
use tokio::io::AsyncReadExt as _;
use tokio::net::unix::pipe;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::task::JoinSet;

use crate::connection::Connection;
use crate::ensemble::Ensemble;
use crate::keys::{KeySet, random_bytes};
use crate::options::Options;

/// An open loop sends its requests at multiples of this interval. A shorter interval costs more wake-ups.
const TICK: Duration = Duration::from_micros(500);

/// A sequence of requests that all connections share.
#[derive(Clone)]
pub struct Requests {
    keys: KeySet,
    sequence: Rc<RefCell<dyn Iterator<Item = (Operation, usize)>>>,
    path: Vec<u8>,
    value: Vec<u8>,
}

impl Requests {
    pub fn new(keys: KeySet, sequence: impl Iterator<Item = (Operation, usize)> + 'static) -> Self {
        let sequence = Rc::new(RefCell::new(sequence));
        Self { keys, sequence, path: Vec::new(), value: random_bytes(keys.value_size) }
    }

    /// Queues the next request. Returns `false` if none is left.
    fn queue(&mut self, connection: &mut Connection, due: Instant) -> bool {
        let Some((operation, key)) = self.sequence.borrow_mut().next() else { return false };
        self.keys.write_path(key, &mut self.path);
        connection.queue(operation, &self.path, &self.value, due);
        true
    }
}

/// Returns the time window to measure. The window begins after a warm-up, which starts now and lets queues and caches fill.
fn window(duration: Duration) -> Range<Instant> {
    let start = Instant::now() + duration / 5;
    start..start + duration
}

/// Keeps all connections busy for `duration`. Returns the replies per second.
pub async fn throughput(
    ensemble: &Ensemble,
    options: &Options,
    requests: Requests,
    duration: Duration,
) -> Result<f64> {
    throughput_of(ensemble.connect(options.clients).await?, options, requests, duration).await
}

pub async fn throughput_of(
    connections: Vec<Connection>,
    options: &Options,
    requests: Requests,
    duration: Duration,
) -> Result<f64> {
    let replies = closed_loop(connections, options.in_flight, requests, Some(window(duration))).await?;
    Ok(replies as f64 / duration.as_secs_f64())
}

/// Creates the root and the parents of `keys`.
pub async fn create_parents(ensemble: &Ensemble, keys: KeySet) -> Result<()> {
    let mut connection = ensemble.connect_to_leader().await?;
    for path in [keys.root.to_owned()].into_iter().chain(keys.parents()) {
        connection.call(Operation::Create, path.as_bytes(), &[]).await?;
    }
    connection.close().await
}

/// Creates a range of `keys`, whose parents must exist. Returns the creates per second.
pub async fn create(
    ensemble: &Ensemble,
    options: &Options,
    keys: KeySet,
    range: Range<usize>,
) -> Result<f64> {
    let requests = Requests::new(keys, range.map(|key| (Operation::Create, key)));
    let connections = ensemble.connect(options.clients).await?;
    let started = Instant::now();
    let replies = closed_loop(connections, options.in_flight, requests, None).await?;
    Ok(replies as f64 / started.elapsed().as_secs_f64())
}

/// Sends a new request for each reply, until `window` ends or no requests are left. Returns the number of replies in the window.
async fn closed_loop(
    connections: Vec<Connection>,
    in_flight: usize,
    requests: Requests,
    window: Option<Range<Instant>>,
) -> Result<usize> {
    let mut tasks = JoinSet::new();
    for mut connection in connections {
        let mut requests = requests.clone();
        let window = window.clone();
        tasks.spawn_local(async move {
            let mut replies = 0;
            let mut answered = Vec::new();
            loop {
                let now = Instant::now();
                if window.as_ref().is_none_or(|window| window.contains(&now)) {
                    replies += answered.len();
                }
                answered.clear();
                if window.as_ref().is_none_or(|window| now < window.end) {
                    while connection.in_flight() < in_flight && requests.queue(&mut connection, now) {}
                }
                if connection.in_flight() == 0 {
                    return connection.close().await.map(|()| replies);
                }
                connection.exchange(&mut answered).await?;
            }
        });
    }
    tasks.join_all().await.into_iter().sum()
}

/// Sends one request at a time to the leader. Returns the latencies in milliseconds.
pub async fn one_at_a_time(
    ensemble: &Ensemble,
    mut requests: Requests,
    duration: Duration,
) -> Result<Vec<f64>> {
    let mut connection = ensemble.connect_to_leader().await?;
    let window = window(duration);
    let mut answered = Vec::new();
    let mut latencies = Vec::new();
    while (Instant::now() < window.end || latencies.is_empty())
        && requests.queue(&mut connection, Instant::now())
    {
        connection.exchange(&mut answered).await?;
        record(&mut answered, window.start, &mut latencies);
    }
    connection.close().await?;
    Ok(latencies)
}

/// Offers `rate` requests per second, however fast the replies are. Returns the latencies in milliseconds.
///
/// A latency counts from the time at which the request was due, even if the request had to wait because its connection
/// had too many requests in flight.
pub async fn open_loop(
    ensemble: &Ensemble,
    options: &Options,
    requests: Requests,
    rate: f64,
) -> Result<Vec<f64>> {
    let connections = ensemble.connect(options.clients).await?;
    let Range { start, end } = window(options.turn);
    let in_flight = options.in_flight;
    let mut tasks = JoinSet::new();
    let mut senders = Vec::new();
    for mut connection in connections {
        let mut requests = requests.clone();
        let (sender, mut due_times) = unbounded_channel();
        senders.push(sender);
        tasks.spawn_local(async move {
            let mut answered = Vec::new();
            let mut latencies = Vec::new();
            loop {
                let pending = connection.in_flight();
                tokio::select! {
                    biased;
                    Some(due) = due_times.recv(), if pending < in_flight => {
                        requests.queue(&mut connection, due);
                    }
                    result = connection.exchange(&mut answered), if pending > 0 => {
                        result?;
                        record(&mut answered, start, &mut latencies);
                    }
                    else => return connection.close().await.map(|()| latencies),
                }
            }
        });
    }
    let scheduled = schedule(senders, rate, end).await;
    // A failed connection also makes `schedule` fail. The connection's error is the cause, so it takes precedence.
    let latencies = tasks.join_all().await.into_iter().collect::<Result<Vec<_>>>()?;
    scheduled.map(|()| latencies.concat())
}

/// Sends the due time of each request to the connections in turn.
async fn schedule(connections: Vec<UnboundedSender<Instant>>, rate: f64, end: Instant) -> Result<()> {
    // Tokio's timers are late by up to a millisecond, which is longer than a write takes.
    let timer = timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC)?;
    // The timerfd can be read like a pipe: each read waits for the next tick.
    let mut timer = pipe::Receiver::from_owned_fd_unchecked(timer)?;
    let period = Itimerspec { it_interval: TICK.try_into()?, it_value: TICK.try_into()? };
    let started = Instant::now();
    timerfd_settime(&timer, TimerfdTimerFlags::empty(), &period)?;
    for (number, connection) in connections.iter().cycle().enumerate() {
        let due = started + TICK * (number as f64 / rate / TICK.as_secs_f64()) as u32;
        if due >= end {
            break;
        }
        while Instant::now() < due {
            timer.read_u64().await?;
        }
        connection.send(due)?;
    }
    Ok(())
}

/// Empties `answered`, and records the latencies of the requests that were due at or after `start`.
fn record(answered: &mut Vec<Instant>, start: Instant, latencies: &mut Vec<f64>) {
    let now = Instant::now();
    latencies
        .extend(answered.drain(..).filter(|due| *due >= start).map(|due| (now - due).as_secs_f64() * 1e3));
}

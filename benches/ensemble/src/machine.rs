//! The limits of the machine: disk syncs, disk bandwidth and loopback round trips.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::FileExt as _;
use std::panic::resume_unwind;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use bench_harness::rounds::median;
use tempfile::tempfile;

use crate::keys::random_bytes;

/// Returns the median time to write and sync 4 KiB of a preallocated file, in milliseconds. `threads` threads write
/// concurrently, each to its own file.
pub fn sync_latency(threads: usize, duration: Duration) -> Result<f64> {
    const BLOCKS: u64 = 2_048;
    let block = &random_bytes(4_096);
    let mut writers = Vec::new();
    for _ in 0..threads {
        let mut file = tempfile()?;
        (0..BLOCKS).try_for_each(|_| file.write_all(block))?;
        file.sync_all()?;
        let mut index = 0;
        writers.push(move || {
            index = (index + 1) % BLOCKS;
            file.write_all_at(block, index * block.len() as u64)?;
            file.sync_data()
        });
    }
    Ok(median(repeat_in_parallel(writers, duration)?.concat()))
}

/// Writes and syncs 4 KiB every 5 ms, until the sender of `stop` is dropped. Returns the longest time from when a sync
/// was due until it ended. Measuring from the due time also captures pauses of the whole machine.
pub fn longest_sync(stop: &Receiver<()>) -> Result<Duration> {
    const PAUSE: Duration = Duration::from_millis(5);
    let file = tempfile()?;
    let block = random_bytes(4_096);
    let mut longest = Duration::ZERO;
    let mut due = Instant::now() + PAUSE;
    while stop.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
        file.write_all_at(&block, 0)?;
        file.sync_data()?;
        longest = longest.max(due.elapsed());
        due = Instant::now() + PAUSE;
    }
    Ok(longest)
}

/// Returns the combined bytes per second of `threads` threads. Each appends to its own file and syncs after every MiB.
pub fn bandwidth(threads: usize, duration: Duration) -> Result<f64> {
    let block = &random_bytes(1 << 20);
    let files = (0..threads).map(|_| tempfile()).collect::<io::Result<Vec<_>>>()?;
    let writers = files.iter().map(|mut file| move || file.write_all(block).and_then(|()| file.sync_data()));
    let started = Instant::now();
    let blocks = repeat_in_parallel(writers.collect(), duration)?.concat().len();
    Ok((blocks * block.len()) as f64 / started.elapsed().as_secs_f64())
}

/// Returns the median time of a 128-byte TCP round trip between two threads, in milliseconds.
pub fn round_trip(duration: Duration) -> Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    let (mut server, _) = listener.accept()?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut message = [0; 128];
    let echo = thread::spawn(move || {
        while let length @ 1.. = server.read(&mut message)? {
            server.write_all(&message[..length])?;
        }
        io::Result::Ok(())
    });
    let call = move || client.write_all(&message).and_then(|()| client.read_exact(&mut message));
    let latencies = repeat(call, duration)?;
    echo.join().unwrap_or_else(|panic| resume_unwind(panic))?;
    Ok(median(latencies))
}

/// Returns the time that this virtual machine has spent waiting for the hypervisor, summed over all cores.
pub fn steal_time() -> Result<Duration> {
    let stat = std::fs::read_to_string("/proc/stat")?;
    let hundredths: u64 = stat.split_whitespace().nth(8).context("/proc/stat has no steal time")?.parse()?;
    Ok(Duration::from_millis(10 * hundredths))
}

fn repeat_in_parallel(
    actions: Vec<impl FnMut() -> io::Result<()> + Send>,
    duration: Duration,
) -> io::Result<Vec<Vec<f64>>> {
    thread::scope(|scope| {
        let spawn = |action| scope.spawn(move || repeat(action, duration));
        let threads: Vec<_> = actions.into_iter().map(spawn).collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or_else(|panic| resume_unwind(panic))).collect()
    })
}

/// Repeats `action` for `duration`. Returns the time of each call, in milliseconds.
fn repeat(mut action: impl FnMut() -> io::Result<()>, duration: Duration) -> io::Result<Vec<f64>> {
    let end = Instant::now() + duration;
    let mut latencies = Vec::new();
    while Instant::now() < end {
        let started = Instant::now();
        action()?;
        latencies.push(started.elapsed().as_secs_f64() * 1e3);
    }
    Ok(latencies)
}

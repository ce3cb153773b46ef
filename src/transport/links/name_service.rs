//! Calls the name service of the operating system, which blocks.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::{io, thread};

use tokio::net::lookup_host;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, oneshot};

/// Limits the threads while the name service hangs, because a lookup cannot be cancelled. Tokio's blocking tasks have the same limit.
static THREADS: Semaphore = Semaphore::const_new(512);

/// Returns the addresses for `host:port`.
///
/// The lookup gets a plain thread. As a blocking task of a server's own runtime, it would map another of that runtime's huge stacks.
pub(super) async fn look_up(address: &str) -> io::Result<Vec<SocketAddr>> {
    if let Ok(resolved) = address.parse() {
        return Ok(vec![resolved]);
    }
    // Such a runtime is the host's, and its time may be paused. Paused time waits for a blocking task, but not for a thread.
    if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::CurrentThread) {
        return Ok(lookup_host(address).await?.collect());
    }
    let permit = THREADS.acquire().await.map_err(io::Error::other)?;
    let address = address.to_owned();
    let (done, found) = oneshot::channel();
    thread::Builder::new().name("quorate-lookup".to_owned()).spawn(move || {
        // Fails only if the caller has given up.
        drop(done.send(address.to_socket_addrs()));
        drop(permit);
    })?;
    Ok(found.await.map_err(io::Error::other)??.collect())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::time::Duration;

    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn lookup_starts_no_thread_of_the_runtime() {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let count = || STARTED.fetch_add(1, Ordering::Relaxed).to_string();
        let runtime = Builder::new_multi_thread().worker_threads(1).thread_name_fn(count).build().unwrap();
        let before = STARTED.load(Ordering::Relaxed);
        assert!(runtime.block_on(look_up("localhost:1")).unwrap()[0].ip().is_loopback());
        assert_eq!(STARTED.load(Ordering::Relaxed), before);
    }

    #[tokio::test(start_paused = true)]
    async fn paused_time_waits_for_a_lookup() {
        // A single lookup may finish before the time can jump.
        for _ in 0..20 {
            tokio::time::timeout(Duration::from_millis(1), look_up("localhost:1")).await.unwrap().unwrap();
        }
    }
}

//! ZooKeeper's clients and the remote clients of quorate use the same port. Their first bytes show which protocol they use.

use std::future::poll_fn;
use std::io::Cursor;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use futures::FutureExt as _;
use futures::future::{Either, select};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, join, split};
use tokio::time::{sleep, timeout_at};

use quorate::remote::GREETING_START;
use quorate::types::Identity;

use super::Server;
use super::connection::ConnectionTask;
use super::registry::Registration;

/// Serves a client of either kind, until the connection is closed or the service stops.
pub(super) async fn serve_client<S: AsyncRead + AsyncWrite + Unpin + Send>(
    server: Arc<Server>,
    stopping: Arc<AtomicBool>,
    registration: Registration,
    mut stream: S,
    identities: Vec<Identity>,
) {
    let mut first = [0; GREETING_START.len()];
    // Let `sleep` compute the deadline: `Instant::now() + handshake` would panic on overflow.
    let deadline = sleep(server.options.handshake).deadline();
    let read = pin!(timeout_at(deadline, stream.read_exact(&mut first)));
    let Either::Left((Ok(Ok(_)), _)) = select(read, pin!(stopped(&stopping, &registration))).await else {
        return;
    };
    let (rest, writer) = split(stream);
    let stream = join(Cursor::new(first).chain(rest), writer);
    if first != GREETING_START {
        return match ConnectionTask::new(server, stopping, registration, stream, identities, deadline) {
            Ok(task) => task.await,
            Err(error) => tracing::warn!(%error,
                "cannot serve a client, because the operating system's random number generator failed"),
        };
    }
    if !server.access.admits(&identities) {
        let client = identities.first().map(|address| &*address.id);
        return tracing::warn!(
            client,
            "rejected a client that uses quorate's native protocol, because it is not authenticated by any of the required schemes; \
             check enforce.auth.schemes and sessionRequireClientSASLAuth"
        );
    }
    let identities = identities.into_iter().chain(server.access.common_identity()).collect();
    let opened = |connected: &_| registration.set_session(connected);
    // Boxed, so that this future does not enlarge the tasks that serve ZooKeeper's clients.
    let count = |replies, events| registration.count(replies, events);
    let served = server.remote.serve_counted(stream, identities, opened, count).boxed();
    match select(served, pin!(stopped(&stopping, &registration))).await {
        Either::Left((Err(error), _)) => tracing::debug!(%error, "the connection of a client ended"),
        Either::Left((Ok(()), _)) | Either::Right(_) => {}
    }
}

/// Waits until the service stops.
async fn stopped(stopping: &AtomicBool, registration: &Registration) {
    poll_fn(|context| {
        registration.entry.waker.register(context.waker());
        if stopping.load(Ordering::Acquire) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

use std::future::Future;

use tokio::signal::unix::{Signal, SignalKind, signal};

/// Waits for a signal to stop, SIGTERM or SIGINT, and returns its name. A second signal ends the process immediately.
pub(crate) fn stop() -> impl Future<Output = &'static str> + Send {
    let kinds = [("SIGTERM", SignalKind::terminate()), ("SIGINT", SignalKind::interrupt())];
    let mut signals: Vec<(&'static str, Signal)> = Vec::new();
    for (name, kind) in kinds {
        match signal(kind) {
            Ok(signal) => signals.push((name, signal)),
            Err(error) => {
                tracing::error!(
                    "cannot handle {name}, so that signal will end the process without a clean stop: {error}"
                )
            }
        }
    }
    async move {
        let name = next_signal(&mut signals).await;
        tokio::spawn(async move {
            next_signal(&mut signals).await;
            tracing::warn!("received a second signal to stop: exiting immediately");
            std::process::exit(130);
        });
        name
    }
}

async fn next_signal(signals: &mut [(&'static str, Signal)]) -> &'static str {
    std::future::poll_fn(|context| {
        for (name, signal) in signals.iter_mut() {
            if signal.poll_recv(context).is_ready() {
                return std::task::Poll::Ready(*name);
            }
        }
        std::task::Poll::Pending
    })
    .await
}

/// Makes the process the leader of a new terminal session, so that it continues when its terminal is closed.
pub(super) fn leave_terminal() {
    if let Err(error) = rustix::process::setsid() {
        tracing::debug!("the process already leads its own terminal session: {error}");
    }
}

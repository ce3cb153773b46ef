//! Reports the server's state to systemd. Without systemd, this does nothing.

use std::pin::pin;
use std::time::Duration;

use quorate::Node;
use quorate::peer::Role;
use sd_notify::NotifyState;
use tokio::time::timeout;

/// Reports the server's state until `stop` resolves, and then that the server is stopping.
pub(super) async fn report_until<T>(node: Node, patience: Duration, stop: impl Future<Output = T>) -> T {
    let mut stop = pin!(stop);
    let reason = tokio::select! {
        reason = &mut stop => reason,
        () = report(node, patience) => stop.await,
    };
    notify(&[NotifyState::Stopping, NotifyState::Status("is stopping")]);
    reason
}

fn notify(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        tracing::warn!("cannot notify systemd: {error}");
    }
}

/// Reports that the server is ready once it serves. If it has loaded its data but finds no quorum within `patience`, it is reported
/// as ready too: otherwise the first server of an ensemble would block the command that goes on to start the second.
async fn report(node: Node, patience: Duration) {
    if std::env::var_os("NOTIFY_SOCKET").is_none() || node.status().await.is_err() {
        return;
    }
    drop(timeout(patience, node.until(|status| status.serving)).await);
    let mut last = None;
    while let Ok(status) =
        node.until_role_or_members(|status| Some((status.serving, status.role)) != last).await
    {
        last = Some((status.serving, status.role));
        let text = match status.role {
            role if status.serving => format!("serves as {role}"),
            Role::Following | Role::Observing => "catching up with the leader".to_owned(),
            Role::Looking | Role::Leading => "has no quorum".to_owned(),
        };
        notify(&[NotifyState::Ready, NotifyState::Status(&text)]);
    }
}

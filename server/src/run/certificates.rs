use tokio::signal::unix::{SignalKind, signal};

use super::RunError;

/// The certificates of one port. They can be reloaded while the server runs.
pub(super) struct Certificates {
    /// The name that log messages use for the port's peers: "clients" or "the other servers".
    pub(super) peers: &'static str,
    /// Reads the certificate files again and uses them for new connections. On error, the old certificates stay in use.
    pub(super) reload: Box<dyn Fn() -> Result<(), RunError> + Send>,
}

/// Reads the certificates of all ports again at each SIGHUP. The signal is handled even if there are no certificates,
/// because an unhandled SIGHUP would end the process.
pub(super) fn reload_at_sighup(ports: Vec<Certificates>) {
    let mut hangup = match signal(SignalKind::hangup()) {
        Ok(hangup) => hangup,
        Err(error) => {
            return tracing::error!("cannot handle SIGHUP, so changed certificates need a restart: {error}");
        }
    };
    // The task runs until the process ends.
    tokio::spawn(async move {
        while hangup.recv().await.is_some() {
            if ports.is_empty() {
                tracing::info!("SIGHUP has no effect: there are no certificates");
            }
            for Certificates { peers, reload } in &ports {
                match reload() {
                    Ok(()) => tracing::info!("the certificates for {peers} were read again"),
                    Err(failure) => tracing::error!(
                        "cannot reload the certificates for {peers}, keeping the old ones: {failure}"
                    ),
                }
            }
        }
    });
}

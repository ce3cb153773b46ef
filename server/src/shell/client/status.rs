use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::event::Event;
use super::servers::Chroot;

/// The state of a client, which the prompt shows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ClientState {
    Connecting,
    Connected,
    ConnectedReadOnly,
    AuthFailed,
    Closed,
}

impl ClientState {
    /// Returns whether the session can still be used, now or after the client has connected again.
    pub(crate) const fn is_alive(self) -> bool {
        !matches!(self, Self::AuthFailed | Self::Closed)
    }
}

impl fmt::Display for ClientState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connecting => "CONNECTING",
            Self::Connected => "CONNECTED",
            Self::ConnectedReadOnly => "CONNECTEDREADONLY",
            Self::AuthFailed => "AUTH_FAILED",
            Self::Closed => "CLOSED",
        })
    }
}

/// The callback for events. It runs on the driver's thread.
pub(crate) type Listener = Arc<dyn Fn(&Event) + Send + Sync>;

/// The state that a client and its driver share, and the listener for events.
#[derive(Clone)]
pub(super) struct Status {
    shared: Arc<(Mutex<ClientState>, Condvar)>,
    listener: Listener,
    chroot: Chroot,
}

impl Status {
    pub(super) fn new(listener: Listener, chroot: Chroot) -> Self {
        Self { shared: Arc::new((Mutex::new(ClientState::Connecting), Condvar::new())), listener, chroot }
    }

    pub(super) fn state(&self) -> ClientState {
        *self.lock()
    }

    /// Waits until the client is connected or closed, but not longer than `timeout`. Returns the state.
    pub(super) fn await_connection(&self, timeout: Duration) -> ClientState {
        let connecting = |state: &mut ClientState| *state == ClientState::Connecting;
        let mut state = self.lock();
        self.shared.1.wait_while_for(&mut state, connecting, timeout);
        *state
    }

    /// Sends an event to the listener and then changes the state. This order ensures that the listener has handled the
    /// event before another thread sees the new state.
    pub(super) fn set_state(&self, event: &Event, state: ClientState) {
        (self.listener)(event);
        *self.lock() = state;
        self.shared.1.notify_all();
    }

    /// Sends an event to the listener. Removes the chroot from the event's path first.
    pub(super) fn notify(&self, event: &Event) {
        match event {
            Event::Watch { kind, path } => {
                (self.listener)(&Event::Watch {
                    kind: *kind,
                    path: self.chroot.to_user_path(path.as_str()).into(),
                });
            }
            Event::Connection(_) => (self.listener)(event),
        }
    }

    fn lock(&self) -> MutexGuard<'_, ClientState> {
        self.shared.0.lock()
    }
}

use std::io;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use parking_lot::Mutex;
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate::{Client, Server};
use quorate_sim::{Host, World};
use tokio::sync::Notify;
use tracing::subscriber::{DefaultGuard, NoSubscriber};
use tracing::{Dispatch, Instrument as _, Level};
use tracing_subscriber::Registry;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{Identity, Layer, SubscriberExt as _};

pub use super::super::support::{check, seconds};

/// A replica of a service.
pub struct App {
    pub host: Host,
    pub service: ServiceHandle<()>,
    sigterm: Arc<Notify>,
}

/// Starts `N` voters, and waits until they have their sessions.
pub async fn start<const N: usize, F>(
    world: &World,
    set_up: impl Fn(SessionScope) -> F + Clone + Send + Sync + 'static,
) -> [App; N]
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    start_with(world, ServiceHandle::new, set_up).await
}

/// Like [`start`], with a handle from `new` for each replica.
pub async fn start_with<const N: usize, F>(
    world: &World,
    new: impl Fn() -> ServiceHandle<()>,
    set_up: impl Fn(SessionScope) -> F + Clone + Send + Sync + 'static,
) -> [App; N]
where
    F: Future<Output = Result<(), BoxError>> + Send + 'static,
{
    let apps = std::array::from_fn(|number| {
        let (service, sigterm) = (new(), Arc::new(Notify::new()));
        let shared = (service.clone(), Arc::clone(&sigterm), set_up.clone());
        let host = world.host(&format!("app-{number}.app"), move |_| {
            let (service, sigterm, set_up) = shared.clone();
            let builder =
                Server::builder("data").address(format!("app-{number}.app:7100")).seeds(["app:7100"]);
            let builder = builder.voters(N).secret([7; 32]);
            async move {
                let running = service.run(builder, sigterm.notified(), set_up);
                let _logged = running.instrument(tracing::info_span!("pod", number)).await;
                Ok::<_, BoxError>(())
            }
        });
        App { host, service, sigterm }
    });
    until(world, || apps.iter().all(|app| app.service.current().is_ok())).await;
    apps
}

impl App {
    pub fn client(&self) -> Client {
        self.service.client().unwrap()
    }

    pub fn signal(&self) {
        self.sigterm.notify_one();
    }

    pub async fn shut_down(&self) {
        self.signal();
        self.host.exited().await;
    }
}

/// Waits for a condition. The world's time limit fails the test if it never holds.
pub async fn until(world: &World, holds: impl Fn() -> bool) {
    while !holds() {
        world.sleep(Duration::from_millis(20)).await;
    }
}

/// What this thread logs, with its spans, until the value is dropped.
pub struct Log {
    text: Text,
    _subscriber: DefaultGuard,
}

#[derive(Clone, Default)]
struct Text(Arc<Mutex<String>>);

impl Log {
    pub fn start(level: Level) -> Self {
        Self::with_layer(level, Identity::new())
    }

    /// Also passes each span and event to `layer`.
    pub fn with_layer(level: Level, layer: impl Layer<Registry> + Send + Sync) -> Self {
        // While only one subscriber exists, a thread without it can disable a log statement for all threads.
        static SECOND: LazyLock<Dispatch> = LazyLock::new(|| Dispatch::new(NoSubscriber::new()));
        LazyLock::force(&SECOND);
        let text = Text::default();
        let writer = text.clone();
        let format = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(move || writer.clone());
        let subscriber = Registry::default().with(layer).with(format).with(LevelFilter::from(level));
        Self { text, _subscriber: tracing::subscriber::set_default(subscriber) }
    }

    /// Returns the number of lines that contain all these parts.
    pub fn count(&self, parts: &[&str]) -> usize {
        self.text.0.lock().lines().filter(|line| parts.iter().all(|part| line.contains(part))).count()
    }

    #[track_caller]
    pub fn assert_count(&self, parts: &[&str], expected: usize) {
        let count = self.count(parts);
        assert_eq!(count, expected, "lines with {parts:?} in:\n{}", self.text.0.lock());
    }
}

impl io::Write for Text {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().push_str(&String::from_utf8_lossy(bytes));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

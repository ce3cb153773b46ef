//! Captures the log output of the current thread, for tests.

use std::cell::RefCell;
use std::fmt::Debug;
use std::sync::OnceLock;

use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

thread_local! {
    /// The level and the message of each line. `None` on threads that do not capture.
    static LINES: RefCell<Option<Vec<(Level, String)>>> = const { RefCell::new(None) };
}

static INSTALLED: OnceLock<()> = OnceLock::new();

/// The lines that this thread has logged since [`start`](Self::start), at the level INFO or above.
pub(crate) struct CapturedLog(());

impl CapturedLog {
    pub(crate) fn start() -> Self {
        // The subscriber is global, because `tracing` caches for all threads whether a log statement is enabled.
        INSTALLED.get_or_init(|| tracing::subscriber::set_global_default(Capture).unwrap());
        tracing::callsite::rebuild_interest_cache();
        LINES.set(Some(Vec::new()));
        Self(())
    }

    /// Returns the number of warnings whose message contains `text`.
    pub(crate) fn warnings(&self, text: &str) -> usize {
        let is_match = |(level, message): &&(Level, String)| *level == Level::WARN && message.contains(text);
        LINES.with_borrow(|lines| lines.iter().flatten().filter(is_match).count())
    }

    /// Returns the number of lines whose message contains `text`.
    pub(crate) fn lines_with(&self, text: &str) -> usize {
        LINES
            .with_borrow(|lines| lines.iter().flatten().filter(|(_, message)| message.contains(text)).count())
    }

    /// Returns the number of all lines.
    pub(crate) fn count(&self) -> usize {
        LINES.with_borrow(|lines| lines.iter().flatten().count())
    }
}

struct Capture;

impl Subscriber for Capture {
    /// Disables all logging until the subscriber is installed. Otherwise another thread could cache that a statement is
    /// disabled.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(if INSTALLED.get().is_some() { LevelFilter::INFO } else { LevelFilter::OFF })
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event()
    }

    fn event(&self, event: &Event<'_>) {
        LINES.with_borrow_mut(|lines| {
            let Some(lines) = lines else { return };
            event.record(&mut |field: &Field, value: &dyn Debug| {
                if field.name() == "message" {
                    lines.push((*event.metadata().level(), format!("{value:?}")));
                }
            });
        });
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::callsite::Identifier;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

/// How many lines one log statement in the code may write per minute.
const LINES_PER_MINUTE: u32 = 60;
const MINUTE: Duration = Duration::from_secs(60);

/// Rate-limits log lines per call site. Clients and other machines can trigger some log statements thousands of times a second.
/// Without a limit, the log could fill the disk and stop the server.
///
/// Lines of the levels DEBUG and TRACE are not limited. They are off by default. Nor is the audit log.
pub(super) struct LogLimit {
    /// Returns the time since a fixed instant.
    now: Box<dyn Fn() -> Duration + Send + Sync>,
    counts: Mutex<HashMap<Identifier, LineCount>>,
}

/// How many lines a statement has written in the current minute.
struct LineCount {
    since: Duration,
    lines: u32,
}

impl LogLimit {
    pub(super) fn new(now: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { now: Box::new(now), counts: Mutex::default() }
    }

    /// Counts one more line of this statement, and returns how many there are in the current minute.
    fn count(&self, callsite: Identifier) -> u32 {
        let now = (self.now)();
        let mut counts = self.counts.lock();
        let count = counts.entry(callsite).or_insert(LineCount { since: now, lines: 0 });
        if now.saturating_sub(count.since) >= MINUTE {
            *count = LineCount { since: now, lines: 0 };
        }
        count.lines = count.lines.saturating_add(1);
        count.lines
    }
}

impl<S: Subscriber> Layer<S> for LogLimit {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() > Level::INFO || metadata.target() == super::audit::TARGET {
            return true;
        }
        let lines = self.count(metadata.callsite());
        if lines == LINES_PER_MINUTE + 1 {
            let module = metadata.target();
            let line = metadata.line().unwrap_or_default();
            tracing::warn!(
                module,
                line,
                "more than {LINES_PER_MINUTE} lines like the last one within a minute; further ones are omitted until the minute ends"
            );
        }
        lines <= LINES_PER_MINUTE
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU64, Ordering};

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[derive(Clone, Default)]
    struct Log(Arc<Mutex<Vec<u8>>>);

    impl Write for Log {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_of_one_statement_are_limited_per_minute() {
        let log = Log::default();
        let seconds = Arc::new(AtomicU64::new(7));
        let writer = log.clone();
        let clock = Arc::clone(&seconds);
        let limit = LogLimit::new(move || Duration::from_secs(clock.load(Ordering::Relaxed)));
        let subscriber = tracing_subscriber::fmt().with_writer(move || writer.clone()).finish().with(limit);
        tracing::subscriber::with_default(subscriber, || {
            let refuse = || tracing::warn!("refused");
            for _ in 0..1_000 {
                refuse();
            }
            tracing::info!("another");
            seconds.fetch_add(59, Ordering::Relaxed);
            refuse();
            seconds.fetch_add(1, Ordering::Relaxed);
            refuse();
        });
        let text = String::from_utf8(log.0.lock().clone()).unwrap();
        let count = |what| text.lines().filter(|line| line.contains(what)).count();
        assert_eq!((count("refused"), count("another")), (LINES_PER_MINUTE as usize + 1, 1));
    }
}

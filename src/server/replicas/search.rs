//! How replicas reach each other. A call exchanges the reports of both sides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::overlay::Overlay;
use super::report::Report;
use crate::transport::links::{LinkError, Port};

/// How long a report counts as recent. A replica that needs something repeats its report more often than this.
const RECENT: Duration = Duration::from_secs(5);

/// The most addresses that one round tries, and the most reports that are kept.
const MAX_REPLICAS: usize = 1_024;

/// The pause between two rounds grows from the first value to the second.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));

/// This replica's report, and the recent ones of others.
pub(super) struct Board {
    own: Mutex<Report>,
    /// By run.
    heard: Mutex<BTreeMap<u64, (Report, Instant)>>,
    overlay: Mutex<Weak<Overlay>>,
    /// Ends the pause before the next round.
    news: Notify,
    /// Ends the pause before the steward's next look.
    pub(super) requests: Notify,
}

impl Board {
    pub(super) fn new(own: Report) -> Arc<Self> {
        let (heard, overlay) = (Mutex::default(), Mutex::default());
        Arc::new(Self { own: Mutex::new(own), heard, overlay, news: Notify::new(), requests: Notify::new() })
    }

    pub(super) fn own(&self) -> Report {
        self.own.lock().clone()
    }

    pub(super) fn update(&self, change: impl FnOnce(&mut Report)) {
        let mut own = self.own.lock();
        let before = own.clone();
        change(&mut own);
        if *own != before {
            self.announce();
        }
    }

    /// Returns the recent reports, the latest last. This replica's own is among them.
    pub(super) fn recent(&self) -> Vec<Report> {
        let mut heard = self.heard.lock();
        heard.retain(|_, (_, at)| at.elapsed() < RECENT);
        let mut recent: Vec<_> = heard.values().collect();
        recent.sort_by_key(|(_, at)| *at);
        recent.into_iter().map(|(report, _)| report.clone()).chain([self.own()]).collect()
    }

    pub(super) fn forget_others(&self) {
        self.heard.lock().clear();
    }

    /// Passes all reports to `overlay`, the recent ones and those to come.
    pub(super) fn inform(&self, overlay: &Arc<Overlay>) {
        *self.overlay.lock() = Arc::downgrade(overlay);
        self.recent().iter().for_each(|report| overlay.learn(report));
    }

    fn hear(&self, mut report: Report) {
        if report.run == self.own.lock().run {
            return;
        }
        let overlay = self.overlay.lock().upgrade();
        overlay.inspect(|overlay| overlay.learn(&report));
        report.knows.clear();
        let mut heard = self.heard.lock();
        heard.retain(|_, (_, at)| at.elapsed() < RECENT);
        let before = heard.get(&report.run).map(|(before, _)| before);
        if before.is_none() && heard.len() >= MAX_REPLICAS {
            return;
        }
        if before != Some(&report) {
            self.announce();
        }
        heard.insert(report.run, (report, Instant::now()));
    }

    fn announce(&self) {
        self.news.notify_one();
        self.requests.notify_one();
    }

    /// Returns this replica's report, with the addresses that it has heard from.
    fn outgoing(&self) -> Report {
        let (heard, mut own) = (self.recent(), self.own());
        own.knows.extend(heard.into_iter().map(|report| report.seat.address));
        own
    }
}

/// Calls the other replicas.
pub(super) struct Search {
    port: Arc<Port>,
    seeds: Vec<String>,
    board: Arc<Board>,
    pause: Duration,
}

/// The result of calling every known address once.
#[derive(Default)]
pub(super) struct Round {
    /// One for each other process that answered.
    pub(super) answers: Vec<Report>,
    /// Why the other addresses gave no answer.
    pub(super) failures: BTreeMap<String, LinkError>,
}

enum Found {
    Addresses(Vec<String>),
    Answer(Box<Report>),
}

impl Search {
    /// Also starts to answer the calls of others.
    pub(super) fn new(port: Arc<Port>, seeds: Vec<String>, board: Arc<Board>) -> Self {
        let answering = Arc::clone(&board);
        port.answer_calls(move |question| {
            answering.hear(Report::decode(&question)?);
            answering.outgoing().encode()
        });
        Self { port, seeds, board, pause: PAUSES.0 }
    }

    /// Calls the seeds, the replicas that this one knows, and those that they know.
    pub(super) async fn round(&self) -> Round {
        let own = self.board.outgoing();
        let question = own.encode().unwrap_or_default();
        let (mut names, mut called) = (BTreeSet::new(), BTreeSet::new());
        let (mut round, mut answers) = (Round::default(), BTreeMap::new());
        let mut pending = FuturesUnordered::new();
        let mut is_unseen = |name: &&String| names.len() < MAX_REPLICAS && names.insert((*name).clone());
        let first = self.seeds.iter().chain(&own.knows);
        pending.extend(first.filter(&mut is_unseen).map(|name| self.resolve(name.clone())));
        while let Some((address, found)) = pending.next().await {
            match found {
                Ok(Found::Addresses(addresses)) => {
                    let is_uncalled =
                        |address: &String| called.len() < MAX_REPLICAS && called.insert(address.clone());
                    pending.extend(
                        addresses
                            .into_iter()
                            .filter(is_uncalled)
                            .map(|address| self.call(address, &question)),
                    );
                }
                Ok(Found::Answer(report)) if report.run == own.run => {}
                Ok(Found::Answer(report)) => {
                    pending.extend(
                        report.knows.iter().filter(&mut is_unseen).map(|name| self.resolve(name.clone())),
                    );
                    self.board.hear((*report).clone());
                    answers.insert(report.run, *report);
                }
                Err(error) => drop(round.failures.insert(address, error)),
            }
        }
        round.answers.extend(answers.into_values());
        round
    }

    /// Waits before the next round. The pause ends early when a report has changed, but it grows with the number of `answers`.
    pub(super) async fn pause(&mut self, answers: usize) {
        let shortest = Duration::from_millis(2 * answers as u64);
        sleep(shortest).await;
        let has_news = timeout(self.pause, self.board.news.notified()).await.is_ok();
        self.pause = if has_news { PAUSES.0 } else { (self.pause * 2).min(PAUSES.1) };
    }

    fn resolve(&self, name: String) -> BoxFuture<'_, (String, Result<Found, LinkError>)> {
        let endpoint = &self.port.endpoint;
        async move {
            let found = match timeout(endpoint.limits.connect * 2, endpoint.network.resolve_each(&name)).await
            {
                Ok(found) => {
                    found.map(Found::Addresses).map_err(|error| LinkError::Connect(error.to_string()))
                }
                Err(_) => Err(LinkError::Timeout("the name service")),
            };
            (name, found)
        }
        .boxed()
    }

    fn call<'a>(
        &'a self,
        address: String,
        question: &'a [u8],
    ) -> BoxFuture<'a, (String, Result<Found, LinkError>)> {
        let decode = |answer: bytes::Bytes| {
            let report = Report::decode(&answer)
                .ok_or_else(|| LinkError::Handshake("its report is invalid".to_owned()));
            report.map(|report| Found::Answer(Box::new(report)))
        };
        async move {
            let found = self.port.endpoint.call(&address, question).await.and_then(decode);
            (address, found)
        }
        .boxed()
    }
}

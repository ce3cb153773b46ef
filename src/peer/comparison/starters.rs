//! The leader's record of the servers that have started, and have not passed a full round yet.

use std::collections::BTreeMap;

use crate::quorum::Quorum;
use crate::types::{ServerId, Time, Zxid};

use super::round::Round;
use super::startup::MAX_WAIT;
use super::summary::Summary;

#[derive(Debug, Default)]
pub(in crate::peer) struct Starters {
    /// When each of them first asked for its verdict.
    since: BTreeMap<ServerId, Time>,
    /// The verdict of the last full round, because a slow server sends its summary after the round has ended.
    verdict: Option<(Zxid, Summary)>,
}

impl Starters {
    /// Returns whether the starters that are still waiting for their verdict form this quorum.
    pub(in crate::peer) fn form(&self, now: Time, quorum: &Quorum) -> bool {
        quorum.is_reached(|server| self.since.get(&server).is_some_and(|since| now < *since + MAX_WAIT))
    }

    pub(super) fn insert(&mut self, now: Time, server: ServerId) {
        self.since.entry(server).or_insert(now);
    }

    pub(super) fn retain(&mut self, keep: impl Fn(ServerId) -> bool) {
        self.since.retain(|server, _| keep(*server));
    }

    /// Handles the verdict of a full round.
    pub(super) fn handle_verdict(&mut self, round: &Round, verdict: &Summary) {
        self.verdict = Some((round.zxid, verdict.clone()));
        for (server, summary) in &round.summaries {
            self.handle_summary(*server, round.zxid, summary);
        }
    }

    /// Records that a starter has passed, if its full summary has a verdict that does not make it halt.
    pub(super) fn handle_summary(&mut self, server: ServerId, zxid: Zxid, summary: &Summary) {
        if self.verdict.as_ref().is_some_and(|(at, verdict)| *at == zxid && !summary.diverges_from(verdict)) {
            self.since.remove(&server);
        }
    }
}

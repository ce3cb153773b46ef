//! Reports the start and the end of a term, in the log and for the admin page.

use super::context::Stage;
use crate::client::{Client, SessionState};
use crate::node::work::Tracked;
use crate::node::work::report::{EndedTerm, JobState, JobStatus, TermStatus};
use crate::types::{SessionId, ZnodePath, Zxid};

use super::Guard;

/// Whose work a leadership runs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Candidate {
    /// A recipe's own. Its terms are not reported.
    Recipe,
    Program,
    /// A job of a service. Its work returns only after a failure, and it begins no term in a drain.
    Job,
}

/// A term in progress. Dropping this reports its end.
pub(super) struct TermLog<'a> {
    client: &'a Client,
    path: &'a ZnodePath,
    token: Zxid,
    session: SessionId,
    candidate: Candidate,
    status: Tracked<JobStatus>,
    end: TermEnd,
}

/// How a term has ended.
#[derive(Clone, Copy)]
pub(super) enum TermEnd {
    Returned,
    Resigned,
    Removed,
    LeaseLost,
    Dropped,
}

impl<'a> TermLog<'a> {
    /// `previous` is the session that this candidate has last waited for.
    pub(super) fn begin(
        client: &'a Client,
        path: &'a ZnodePath,
        guard: &Guard,
        previous: Option<SessionId>,
        candidate: Candidate,
    ) -> Self {
        let token = guard.token();
        let session = guard.node().stat.ephemeral_owner;
        let previous_session = previous.map(tracing::field::display);
        tracing::info!(path = path.as_str(), %token, %session, previous_session, "a job's term began");
        let status = client.track(|work| work.jobs.track(path));
        let began = client.clock().now().wall;
        status.lock().term = Some(TermStatus { token, began, previous, state: JobState::Running });
        Self { client, path, token, session, candidate, status, end: TermEnd::Dropped }
    }

    pub(super) fn end(mut self, end: TermEnd) {
        self.end = end;
    }

    fn reason(&self) -> &'static str {
        if self.client.state() == SessionState::Expired {
            return "the session expired";
        }
        if self.client.is_closing() {
            return "the session was closed";
        }
        match self.end {
            TermEnd::Dropped if std::thread::panicking() => "the job panicked",
            TermEnd::Dropped | TermEnd::Resigned if self.client.service_has_reached(Stage::Draining) => {
                "the replica shut down"
            }
            TermEnd::Dropped => "the application cancelled the job",
            TermEnd::Resigned => "the job's shard moved",
            TermEnd::Returned if self.candidate == Candidate::Job => "the job failed",
            TermEnd::Returned => "the job returned",
            TermEnd::Removed => "a different client deleted the holder's znode",
            TermEnd::LeaseLost => {
                "the lease ran out, because the process was paused or could not reach a quorum"
            }
        }
    }
}

impl Drop for TermLog<'_> {
    fn drop(&mut self) {
        let path = self.path;
        let token = self.token;
        let session = self.session;
        let reason = self.reason();
        tracing::info!(path = path.as_str(), %token, %session, reason, "a job's term ended");
        let at = self.client.clock().now().wall;
        let mut status = self.status.lock();
        // A second candidate in this process may already be leading.
        status.term.take_if(|term| term.token == token);
        status.ended = Some(EndedTerm { session, at, reason: reason.to_owned() });
    }
}

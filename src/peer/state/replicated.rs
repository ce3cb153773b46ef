use crate::machine::{Context, Installed, MachineError, NODES, hold_mark};
use crate::session::{Sessions, WriteStatus};
use crate::tree::{Tree, TreeLimits};
use crate::types::{
    Change, EntryKind, ErrorCode, Lineage, Origin, Refusal, SeededRng, SessionId, Transaction, Txn,
    WriteResult, Zxid,
};

use super::super::comparison::{Digest, Summary};
use super::super::machines::Applier;
use super::super::{Limits, PeerConfig};

/// The feature level of a new ensemble.
pub(super) const FIRST_LEVEL: u16 = 1;

/// The replicated state: the result of applying the history up to one zxid. At the same zxid all servers have the same
/// state, byte for byte.
#[derive(Debug)]
pub struct ReplicatedState {
    pub(in crate::peer) tree: Tree,
    pub(in crate::peer) sessions: Sessions,
    pub(in crate::peer) machines: Installed,
    pub(in crate::peer) applied: Zxid,
    /// The version of messages and transactions that all members support.
    pub(in crate::peer) feature_level: u16,
    /// The last entry of each epoch, up to the snapshot that this state was restored from.
    pub(in crate::peer) lineage: Lineage,
}

/// The result of applying one transaction.
#[derive(Debug)]
pub(in crate::peer) struct ApplyOutcome {
    /// The zxid for the answer. A retried write gets the zxid of the retry rather than of the first execution, so that
    /// a client never sees zxids go backwards.
    pub(in crate::peer) zxid: Zxid,
    pub(in crate::peer) result: Result<WriteResult, Refusal>,
}

impl ReplicatedState {
    /// Creates the state before the first transaction.
    #[must_use]
    pub(in crate::peer) fn new(config: &PeerConfig) -> Self {
        Self {
            tree: Tree::new(tree_limits(config)),
            sessions: Sessions::new(),
            machines: Installed::new(&config.machines),
            applied: Zxid::ZERO,
            feature_level: FIRST_LEVEL,
            lineage: Lineage::default(),
        }
    }

    /// Returns the zxid of the last applied transaction.
    #[must_use]
    pub fn applied(&self) -> Zxid {
        self.applied
    }

    /// Returns the tree.
    #[must_use]
    pub const fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Returns a digest of the state. It is the same for equal states. Different states have the same digest with a
    /// probability of 1 in 2^64.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let level = u64::from(self.feature_level - FIRST_LEVEL);
        self.tree
            .digest()
            .wrapping_add(self.sessions.digest())
            .wrapping_add(self.machines.digest())
            .wrapping_add(level)
    }

    /// Like [`digest`](Self::digest), without the machines and the stored answers.
    fn digest_without_replies(&self) -> u64 {
        let level = u64::from(self.feature_level - FIRST_LEVEL);
        self.tree.digest().wrapping_add(self.sessions.digest_without_answers()).wrapping_add(level)
    }

    /// Returns whether a machine is in effect, or ever was.
    pub(in crate::peer) fn has_had_machines(&self) -> bool {
        !self.machines.is_empty() || self.tree.lookup(NODES).is_some()
    }

    /// Returns what a routine round compares.
    pub(in crate::peer) fn summary(&self) -> Summary {
        let digest = Digest::new(self.digest());
        // The sessions keep the replies of a machine that was removed.
        if !self.has_had_machines() {
            return digest.into();
        }
        Summary::in_parts(digest, self.digest_without_replies(), self.machines.digests())
    }

    /// Returns the digest for the status. The simulator compares that after every step. It must notice another state of a machine,
    /// and tolerate another reply.
    pub(in crate::peer) fn digest_for_status(&self) -> u64 {
        match self.machines.simulated_digest() {
            Some(states) => self.digest_without_replies().wrapping_add(states),
            None => self.digest(),
        }
    }

    /// Returns whether the nodes and sessions match the digest, as far as is known. The nodes and sessions are checked
    /// only while a snapshot is written.
    pub(super) fn is_intact(&self) -> bool {
        self.tree.is_intact() && self.sessions.is_intact()
    }

    /// Returns whether this program has a held version that has got commands. The program before may return, and has to
    /// [pass over](super::super::machines::Startup::pass_over) those commands unless a snapshot covers them.
    pub(in crate::peer) fn may_go_back(&self) -> bool {
        self.machines
            .upgradable()
            .any(|(name, version)| self.tree.lookup(&hold_mark(name, version)).is_some())
    }

    /// Applies the transaction at `zxid`, which must be the next one after `applied`.
    ///
    /// # Errors
    ///
    /// Returns an error if a machine is missing or fails. The state must not be used any more.
    pub(in crate::peer) fn apply_entry(
        &mut self,
        zxid: Zxid,
        kind: EntryKind,
        transaction: &Transaction,
        changes: &mut Vec<Change>,
    ) -> Result<ApplyOutcome, MachineError> {
        let at = Context::new(zxid, transaction.session, transaction.time);
        let mut applier = Applier { machines: &mut self.machines, tree: &mut self.tree, changes, at };
        match (kind, &transaction.txn) {
            (EntryKind::Command, txn) => {
                let result = applier.execute(txn)?;
                self.applied = zxid;
                return Ok(self.record(zxid, transaction, result));
            }
            (EntryKind::Install | EntryKind::Continue | EntryKind::Remove, txn) => {
                applier.change_machine(kind, txn)?
            }
            (EntryKind::Plain, Txn::CloseSession { .. }) => applier.end_session()?,
            (EntryKind::Plain, _) => {}
        }
        Ok(self.apply(zxid, transaction, changes))
    }

    /// Applies what a transaction means for the tree and the sessions.
    pub(in crate::peer) fn apply(
        &mut self,
        zxid: Zxid,
        transaction: &Transaction,
        changes: &mut Vec<Change>,
    ) -> ApplyOutcome {
        self.applied = zxid;
        let session = transaction.session;
        let result = match &transaction.txn {
            Txn::CreateSession { timeout_millis, password } => {
                self.sessions.create(SessionId::from_u64(zxid.as_u64()), *timeout_millis, *password);
                return ApplyOutcome { zxid, result: Ok(WriteResult::Checked) };
            }
            Txn::CloseSession { .. } => {
                let result = self.tree.apply(zxid, session, transaction.time, &transaction.txn, changes);
                self.sessions.close(session);
                return ApplyOutcome { zxid, result };
            }
            Txn::DeleteEphemerals { .. } => {
                let result = self.tree.apply(zxid, session, transaction.time, &transaction.txn, changes);
                self.sessions.begin_close(session);
                return ApplyOutcome { zxid, result };
            }
            Txn::Repeated => return self.first_answer(zxid, transaction),
            Txn::FeatureLevel(level) => {
                self.feature_level = self.feature_level.max(*level);
                return ApplyOutcome { zxid, result: Ok(WriteResult::Checked) };
            }
            txn => self.tree.apply(zxid, session, transaction.time, txn, changes),
        };
        if transaction.origin == Some(Origin::CONVERTED) {
            self.tree.skip_grace(&transaction.txn);
        }
        self.record(zxid, transaction, result)
    }

    /// Keeps the result of a numbered write, in case it is sent again.
    fn record(
        &mut self,
        zxid: Zxid,
        transaction: &Transaction,
        result: Result<WriteResult, Refusal>,
    ) -> ApplyOutcome {
        if let Some(request) = transaction.request {
            self.sessions.record(transaction.session, request, zxid, result.clone());
        }
        ApplyOutcome { zxid, result }
    }

    fn first_answer(&self, zxid: Zxid, transaction: &Transaction) -> ApplyOutcome {
        let status =
            transaction.request.map(|request| self.sessions.write_status(transaction.session, request.id));
        let result = match status {
            Some(WriteStatus::Answered(recorded)) => recorded.answer.clone(),
            Some(WriteStatus::Skipped) => Err(ErrorCode::Throttled.into()),
            Some(WriteStatus::New | WriteStatus::Forgotten) | None => Err(ErrorCode::AnswerForgotten.into()),
        };
        ApplyOutcome { zxid, result }
    }
}

pub(super) fn tree_limits(config: &PeerConfig) -> TreeLimits {
    // The seed is secret, so that nobody can choose names that collide in the hash table. No output depends on the seed.
    let lookup_seed = SeededRng::new(config.seed).next_u64();
    let Limits { data_len, request_work, .. } = config.limits;
    let container_grace = config.timing.container_grace;
    let enforce_quota = config.enforces_quotas;
    TreeLimits {
        data_len,
        request_work,
        lookup_seed,
        container_grace,
        enforce_quota,
        ..TreeLimits::default()
    }
}

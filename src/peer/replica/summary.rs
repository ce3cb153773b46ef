use serde::{Deserialize, Serialize};

use crate::machine::encoding::FieldHashes;
use crate::machine::{EncodedStates, MachineDigest, NODES};

use super::{Digest, ReplicatedState};

/// What servers compare of their states.
///
/// A [`Digest`] includes the replies of the machines. But a corrected text in a reply is no reason to stop a server. So a state
/// with machines is compared in parts.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::peer) struct Summary {
    pub(in crate::peer) digest: Digest,
    /// `None` if there has never been a machine, and from a server below feature level 5.
    parts: Option<Parts>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Parts {
    /// The digest of all that no reply affects.
    rest: u64,
    machines: Vec<MachineDigest>,
}

/// How a server's state compares with a quorum's.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Same,
    /// The digests have different versions.
    Incomparable,
    /// The machines differ, but that may be due to replies, or to the new fields of a version that is not in effect.
    Suspect,
    /// The tree or the sessions differ.
    Diverged,
    /// The states of these machines differ.
    MachinesDiverged(Vec<String>),
}

impl Summary {
    /// Returns the summary without the states of the machines.
    pub(super) fn new(state: &ReplicatedState) -> Self {
        let parts = || Parts { rest: state.digest_without_replies(), machines: state.machines.digests() };
        // The sessions keep the replies of a machine that was removed.
        let has_had_machines = !state.machines.is_empty() || state.tree.lookup(NODES).is_some();
        Self { digest: Digest::new(state), parts: has_had_machines.then(parts) }
    }

    /// Returns the full summary.
    pub(super) fn with_states(mut self, states: &EncodedStates) -> Self {
        self.machines_mut().zip(&states.contents).for_each(|(machine, content)| machine.state = *content);
        Self { digest: self.digest.with_machines(states.hash), ..self }.with_fields(states.fields.clone())
    }

    /// Returns a full summary as if no state could be hashed. It counts neither for nor against any state.
    pub(super) fn without_states(mut self) -> Self {
        self.machines_mut().for_each(|machine| (machine.state, machine.fields) = (None, None));
        self
    }

    /// Adds what [`fields`](Self::fields) has returned.
    pub(in crate::peer) fn with_fields(mut self, fields: Vec<Option<FieldHashes>>) -> Self {
        self.machines_mut().zip(fields).for_each(|(machine, fields)| machine.fields = fields);
        self
    }

    /// Returns the hashes of each machine's fields. The encoded summary lacks them.
    pub(in crate::peer) fn fields(&self) -> Vec<Option<FieldHashes>> {
        self.machines().iter().map(|machine| machine.fields.clone()).collect()
    }

    pub(in crate::peer) fn has_fields(&self) -> bool {
        self.machines().iter().any(|machine| machine.fields.is_some())
    }

    pub(in crate::peer) fn has_orders(&self) -> bool {
        self.machines().iter().any(|machine| machine.fields.as_ref().is_some_and(FieldHashes::has_orders))
    }

    /// Returns a summary for tests.
    #[cfg(test)]
    pub(in crate::peer) fn example() -> Self {
        let machine =
            MachineDigest { name: "a".into(), replies: 4, state: Some(5), newest_version: 6, fields: None };
        Self { digest: Digest::example(), parts: Some(Parts { rest: 3, machines: vec![machine] }) }
    }

    pub(in crate::peer) const fn has_parts(&self) -> bool {
        self.parts.is_some()
    }

    pub(super) fn machines(&self) -> &[MachineDigest] {
        self.parts.as_ref().map_or(&[], |parts| &parts.machines)
    }

    fn machines_mut(&mut self) -> impl Iterator<Item = &mut MachineDigest> {
        self.parts.iter_mut().flat_map(|parts| &mut parts.machines)
    }

    /// Returns whether both are known to be of the same state, whatever the replies.
    pub(in crate::peer) fn has_state_of(&self, other: &Self) -> bool {
        match self.rests(other) {
            Some((own, its)) => own == its && self.pairs(other).all(|(own, its)| own.has_state_of(its)),
            None => self.digest == other.digest,
        }
    }

    /// Returns whether the states may differ.
    pub(in crate::peer) fn differs_from(&self, other: &Self) -> bool {
        !matches!(self.compare(other), Verdict::Same | Verdict::Incomparable)
    }

    /// Returns whether a server with this summary halts if a quorum has the other one.
    pub(in crate::peer) fn diverges_from(&self, quorum: &Self) -> bool {
        matches!(self.compare(quorum), Verdict::Diverged | Verdict::MachinesDiverged(_))
    }

    /// Returns the names of the machines whose replies differ.
    pub(in crate::peer) fn other_replies<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        self.pairs(other).filter(|(own, its)| own.replies != its.replies).map(|(own, _)| &*own.name)
    }

    /// Returns the names of the machines whose states differ only in the order of a list.
    pub(in crate::peer) fn other_orders<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a str> {
        self.pairs(other).filter(|(own, its)| own.differs_in_order(its)).map(|(own, _)| &*own.name)
    }

    /// Returns whether the quorum's summary shows that the machines have the same state in all fields that both programs have.
    pub(super) fn is_confirmed_by(&self, quorum: &Self) -> bool {
        let is_confirmed = |(own, its): (&MachineDigest, &MachineDigest)| {
            own.state.is_some() && own.has_state_of(its)
                || own.fields.is_some() && its.fields.is_some() && !own.diverges_from(its)
        };
        self.rests(quorum).is_some() && self.pairs(quorum).all(is_confirmed)
    }

    pub(super) fn compare(&self, quorum: &Self) -> Verdict {
        let Some((own, its)) = self.rests(quorum) else {
            return match self.digest.differs_from(quorum.digest) {
                true if self.has_parts() || quorum.has_parts() => Verdict::Suspect,
                true => Verdict::Diverged,
                false if self.digest == quorum.digest => Verdict::Same,
                false => Verdict::Incomparable,
            };
        };
        let proven = self.pairs(quorum).filter(|(own, its)| own.diverges_from(its));
        let names: Vec<_> = proven.map(|(own, _)| own.name.to_string()).collect();
        match self.pairs(quorum).find(|(own, its)| own.differs_from(its)) {
            _ if own != its => Verdict::Diverged,
            None => Verdict::Same,
            Some(_) if names.is_empty() => Verdict::Suspect,
            Some(_) => Verdict::MachinesDiverged(names),
        }
    }

    fn rests(&self, other: &Self) -> Option<(u64, u64)> {
        let (own, its) = self.parts.as_ref().zip(other.parts.as_ref())?;
        self.digest.is_comparable_with(other.digest).then_some((own.rest, its.rest))
    }

    fn pairs<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a MachineDigest, &'a MachineDigest)> {
        self.machines().iter().zip(other.machines())
    }
}

impl From<Digest> for Summary {
    fn from(digest: Digest) -> Self {
        Self { digest, parts: None }
    }
}

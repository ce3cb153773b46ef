//! Passes transactions to the host's machines.

use crate::codec;
use crate::machine::{Context, MachineError, Machines, Rules, hold_mark, name_in, node_of};
use crate::tree::Revision;
use crate::types::{
    Change, EntryKind, ErrorCode, Recovered, Refusal, Transaction, Txn, WriteResult, ZnodePath,
};

use super::ReplicatedState;

impl ReplicatedState {
    /// Executes the command that `txn` sets as the data of a machine's node.
    pub(super) fn execute(
        &mut self,
        at: &Context,
        txn: &Txn,
        changes: &mut Vec<Change>,
    ) -> Result<Result<WriteResult, Refusal>, MachineError> {
        let Txn::SetData { path, data: Some(command), version } = txn else {
            return Ok(Err(ErrorCode::BadArguments.into()));
        };
        let name = name_in(path.as_str()).unwrap_or_default();
        let outcome = self.machines.execute(name, command, Rules::from_version(*version), at)?;
        if let Some(version) = self.machines.version(name) {
            self.touch(path, version, at, changes);
        }
        Ok(outcome.map(WriteResult::Replied).map_err(Refusal::from))
    }

    /// Puts a version of a machine into effect, or removes the machine.
    pub(super) fn change_machine(
        &mut self,
        at: &Context,
        kind: EntryKind,
        txn: &Txn,
    ) -> Result<(), MachineError> {
        match changed_by(txn) {
            Some((name, Some(version))) => {
                self.machines.install(name, version, kind == EntryKind::Continue, at.zxid)?
            }
            Some((name, None)) => self.machines.remove(name),
            None => {}
        }
        Ok(())
    }

    /// Returns whether an entry that is not applied yet ends a version of a machine.
    pub(super) fn ends_version(&self, kind: EntryKind, txn: &Txn) -> bool {
        matches!(kind, EntryKind::Install | EntryKind::Continue | EntryKind::Remove)
            && changed_by(txn).is_some_and(|(name, _)| self.machines.version(name).is_some())
    }

    /// Returns whether this program has a held version that has got commands. The program before may return, and has to
    /// [pass over](super::StartCheck) those commands unless a snapshot covers them.
    pub(in crate::peer) fn may_go_back(&self) -> bool {
        self.machines
            .upgradable()
            .any(|(name, version)| self.tree.lookup(&hold_mark(name, version)).is_some())
    }

    pub(super) fn end_session_in_machines(
        &mut self,
        at: &Context,
        changes: &mut Vec<Change>,
    ) -> Result<(), MachineError> {
        for (name, version) in self.machines.end_session(at)? {
            if let Ok(node) = ZnodePath::parse(node_of(&name)) {
                self.touch(&node, version, at, changes);
            }
        }
        Ok(())
    }

    /// Marks a machine's node as changed, which fires its watches.
    fn touch(&mut self, path: &ZnodePath, version: u16, at: &Context, changes: &mut Vec<Change>) {
        // The node is missing only if a client had created it before, and as one that expires.
        self.tree.touch(path, Revision { mzxid: at.zxid, mtime: at.time, version: version.into() }, changes);
    }
}

/// Checks that the program has the machines that the committed entries in `recovered` put into effect. They are applied only
/// after the server has started.
pub(in crate::peer) fn check_program(machines: &Machines, recovered: &Recovered) -> Result<(), MachineError> {
    let unapplied = recovered.log.iter().filter(|entry| Some(entry.zxid) > recovered.snapshot);
    for entry in unapplied.take_while(|entry| entry.zxid <= recovered.committed) {
        if [EntryKind::Install, EntryKind::Continue]
            .iter()
            .any(|kind| entry.payload.first() == Some(&(*kind as u8)))
            && let Ok((_, transaction)) = codec::decode::<(EntryKind, Transaction)>(&entry.payload)
            && let Some((name, Some(version))) = changed_by(&transaction.txn)
            && machines.program.offer_for(name, version).is_none()
        {
            return Err(MachineError::Missing { name: name.to_owned(), version });
        }
    }
    Ok(())
}

/// Returns the name of the machine that a transaction changes, and its new version unless it is removed.
fn changed_by(txn: &Txn) -> Option<(&str, Option<u16>)> {
    let Txn::Multi(txns) = txn else { return None };
    match txns.last()? {
        Txn::SetData { path, version, .. } => {
            Some((name_in(path.as_str())?, Some(u16::try_from(*version).ok()?)))
        }
        Txn::DeleteTree { path } => Some((name_in(path.as_str())?, None)),
        _ => None,
    }
}

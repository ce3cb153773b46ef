//! Passes transactions to the host's machines.

use crate::codec;
use crate::machine::{Context, Installed, MachineError, Machines, Rules, name_in, node_of};
use crate::tree::{Revision, Tree};
use crate::types::{
    Change, EntryKind, ErrorCode, Recovered, Refusal, Transaction, Txn, WriteResult, ZnodePath,
};

/// The parts of the replicated state that one entry changes, as far as it concerns the machines.
pub(in crate::peer) struct Applier<'a> {
    pub(in crate::peer) machines: &'a mut Installed,
    pub(in crate::peer) tree: &'a mut Tree,
    pub(in crate::peer) changes: &'a mut Vec<Change>,
    pub(in crate::peer) at: Context,
}

impl Applier<'_> {
    /// Executes the command that `txn` sets as the data of a machine's node.
    pub(in crate::peer) fn execute(
        &mut self,
        txn: &Txn,
    ) -> Result<Result<WriteResult, Refusal>, MachineError> {
        let Txn::SetData { path, data: Some(command), version } = txn else {
            return Ok(Err(ErrorCode::BadArguments.into()));
        };
        let name = name_in(path.as_str()).unwrap_or_default();
        let outcome = self.machines.execute(name, command, Rules::from_version(*version), &self.at)?;
        if let Some(version) = self.machines.version(name) {
            self.touch(path, version);
        }
        Ok(outcome.map(WriteResult::Replied).map_err(Refusal::from))
    }

    /// Puts a version of a machine into effect, or removes the machine.
    pub(in crate::peer) fn change_machine(&mut self, kind: EntryKind, txn: &Txn) -> Result<(), MachineError> {
        match changed_by(txn) {
            Some((name, Some(version))) => {
                self.machines.install(name, version, kind == EntryKind::Continue, self.at.zxid)?
            }
            Some((name, None)) => self.machines.remove(name),
            None => {}
        }
        Ok(())
    }

    pub(in crate::peer) fn end_session(&mut self) -> Result<(), MachineError> {
        for (name, version) in self.machines.end_session(&self.at)? {
            if let Ok(node) = ZnodePath::parse(node_of(&name)) {
                self.touch(&node, version);
            }
        }
        Ok(())
    }

    /// Marks a machine's node as changed, which fires its watches.
    fn touch(&mut self, path: &ZnodePath, version: u16) {
        // The node is missing only if a client had created it before, and as one that expires.
        let revision = Revision { mzxid: self.at.zxid, mtime: self.at.time, version: version.into() };
        self.tree.touch(path, revision, self.changes);
    }
}

/// Returns whether an entry that is not applied yet ends a version of a machine.
pub(in crate::peer) fn ends_version(machines: &Installed, kind: EntryKind, txn: &Txn) -> bool {
    matches!(kind, EntryKind::Install | EntryKind::Continue | EntryKind::Remove)
        && changed_by(txn).is_some_and(|(name, _)| machines.version(name).is_some())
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

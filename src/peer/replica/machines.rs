//! Passes transactions to the host's machines.

use crate::codec;
use crate::machine::{Context, MachineError, Machines, name_in, node_of};
use crate::types::{
    Change, EntryKind, ErrorCode, Recovered, Refusal, SessionId, Transaction, Txn, WriteResult, ZnodePath,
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
        let Txn::SetData { path, data: Some(command), .. } = txn else {
            return Ok(Err(ErrorCode::BadArguments.into()));
        };
        let name = name_in(path.as_str()).unwrap_or_default();
        let outcome = self.machines.execute(name, command, at)?;
        if let Some(version) = self.machines.version(name) {
            self.touch(path.clone(), version, at, changes);
        }
        Ok(outcome.map(WriteResult::Replied).map_err(Refusal::from))
    }

    /// Puts a version of a machine into effect.
    pub(super) fn install(&mut self, at: &Context, txn: &Txn) -> Result<(), MachineError> {
        installed_by(txn).map_or(Ok(()), |(name, version)| self.machines.install(name, version, at.zxid))
    }

    pub(super) fn end_session_in_machines(
        &mut self,
        at: &Context,
        changes: &mut Vec<Change>,
    ) -> Result<(), MachineError> {
        for (name, version) in self.machines.end_session(at)? {
            if let Ok(node) = ZnodePath::parse(node_of(&name)) {
                self.touch(node, version, at, changes);
            }
        }
        Ok(())
    }

    /// Marks a machine's node as changed, which fires its watches.
    fn touch(&mut self, path: ZnodePath, version: u16, at: &Context, changes: &mut Vec<Change>) {
        let set = Txn::SetData { path, data: None, version: version.into() };
        // This fails only if a client had created the node before, and as one that expires.
        let _no_node = self.tree.apply(at.zxid, SessionId::NONE, at.time, &set, changes);
    }
}

/// Checks that the program has the machines that the committed entries in `recovered` put into effect. They are applied only
/// after the server has started.
pub(in super::super) fn check_program(program: &Machines, recovered: &Recovered) -> Result<(), MachineError> {
    for entry in recovered.log.iter().take_while(|entry| entry.zxid <= recovered.committed) {
        if entry.payload.first() == Some(&(EntryKind::Install as u8))
            && let Ok((_, transaction)) = codec::decode::<(EntryKind, Transaction)>(&entry.payload)
            && let Some((name, version)) = installed_by(&transaction.txn)
            && !program.has(name, version)
        {
            return Err(MachineError::Missing { name: name.to_owned(), version });
        }
    }
    Ok(())
}

/// Returns the name and the version in the transaction of an [`EntryKind::Install`].
fn installed_by(txn: &Txn) -> Option<(&str, u16)> {
    let Txn::Multi(txns) = txn else { return None };
    let Txn::SetData { path, version, .. } = txns.last()? else { return None };
    Some((name_in(path.as_str())?, u16::try_from(*version).ok()?))
}

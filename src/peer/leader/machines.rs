//! Puts the host's machines into effect, and checks their commands.

use std::collections::BTreeMap;

use crate::machine::{Decoded, NODES, Offer, name_in, node_of};
use crate::types::{
    Acl, Condition, Conditions, CreateMode, EntryKind, ErrorCode, ExpectedVersion, Refusal, ServerId,
    SessionId, Transaction, Txn, Write, Zxid,
};

use super::super::core::Core;
use super::super::members::superuser;
use super::Leader;
use super::messages::MACHINES_LEVEL;

/// What the leader knows of the machines, beyond the replicated state.
#[derive(Debug, Default)]
pub(super) struct MachinePlan {
    /// What each learner has reported since it was last synchronised.
    offers: BTreeMap<ServerId, Vec<Offer>>,
    /// The versions that this leader has proposed.
    proposed: BTreeMap<Box<str>, u16>,
}

impl Leader {
    pub(super) fn record_offers(&mut self, core: &mut Core, server: ServerId, offers: Vec<Offer>) {
        self.machines.offers.insert(server, offers);
        self.install_machines(core);
    }

    /// Forgets what a learner has offered, because it may have restarted with another program.
    pub(in super::super) fn forget_offers(&mut self, server: ServerId) {
        self.machines.offers.remove(&server);
    }

    /// Returns whether a server has every version that is in effect. Otherwise it halts once it applies the log.
    pub(in super::super) fn has_machines(&self, core: &Core, server: ServerId) -> bool {
        let offers = self.machines.offers.get(&server).map_or(&[][..], Vec::as_slice);
        let has = |name: &str| {
            offers
                .iter()
                .any(|offer| *offer.name == *name && Some(offer.version) == self.version_of(core, name))
        };
        server == core.config.server
            || core
                .config
                .machines
                .offers()
                .all(|own| self.version_of(core, &own.name).is_none() || has(&own.name))
    }

    /// Proposes the next version of each machine, if all members and all connected guests have it.
    pub(in super::super) fn install_machines(&mut self, core: &mut Core) {
        // A change of the members may bring a server that has not offered anything yet.
        if core.config.machines.is_empty() || core.members.next.is_some() {
            return;
        }
        while let Some(Offer { name, version, .. }) = self.next_version(core) {
            let Some(zxid) = self.available_zxid(core) else { return };
            if self.proposed_level.max(core.state.feature_level) < MACHINES_LEVEL {
                self.proposed_level = MACHINES_LEVEL;
                self.propose(core, zxid, SessionId::NONE, None, None, Txn::FeatureLevel(MACHINES_LEVEL));
                continue;
            }
            let Ok(txn) = self.prepare_node(core, zxid, &name, version) else { return };
            let transaction = Transaction {
                session: SessionId::NONE,
                time: core.now.wall,
                origin: None,
                request: None,
                txn,
            };
            self.propose_entry(core, zxid, EntryKind::Install, transaction);
            self.machines.proposed.insert(name, version);
        }
    }

    fn next_version(&self, core: &Core) -> Option<Offer> {
        let members = core.members.in_effect().members().map(|(server, _)| server);
        let servers: Vec<_> =
            members.chain(core.protocol.zab.learners().map(|learner| learner.server)).collect();
        let has = |server: &ServerId, offer| {
            let offered = self.machines.offers.get(server).is_some_and(|offers| offers.contains(offer));
            *server == core.config.server || offered && core.is_synced(*server)
        };
        let is_next =
            |offer: &&Offer| self.version_of(core, &offer.name).is_none_or(|now| offer.upgrades == Some(now));
        let offers = core.config.machines.offers().filter(is_next);
        let common = offers.filter(|offer| servers.iter().all(|server| has(server, offer)));
        common.max_by_key(|offer| offer.version).cloned()
    }

    /// Returns the version that is in effect once all proposals are applied.
    fn version_of(&self, core: &Core, name: &str) -> Option<u16> {
        self.machines.proposed.get(name).copied().or_else(|| core.state.machines.version(name))
    }

    /// Returns the transaction that creates a machine's node if it is missing, and ends by setting its version. The node gets the
    /// ACL of `/zookeeper`, so that an operator can protect a machine from its first moment.
    fn prepare_node(&mut self, core: &Core, zxid: Zxid, name: &str, version: u16) -> Result<Txn, Refusal> {
        let (tree, node) = (&core.state.tree, node_of(name));
        let acl = tree.lookup("/zookeeper").map_or_else(Acl::open, |(_, acl)| acl);
        let put = |path: &str, acl| Write::Create {
            path: path.into(),
            data: None,
            acl,
            mode: CreateMode::PERSISTENT,
        };
        let set = Write::SetData { path: node.as_str().into(), data: None, expected: ExpectedVersion::Any };
        let write = Write::Multi(vec![put(NODES, Acl::read_only()), put(&node, acl), set]);
        let conditions = Conditions::default().with(0, Condition::OrReplace).with(1, Condition::OrReplace);
        let mut txn =
            tree.prepare_if(&mut self.outstanding, &superuser(), zxid, core.now.wall, &write, &conditions)?;
        if let Txn::Multi(txns) = &mut txn
            && let Some(Txn::SetData { version: of_node, .. }) = txns.last_mut()
        {
            *of_node = version.into();
        }
        Ok(txn)
    }

    /// Checks that a write with the condition `Command` consists of checks, and a command that its machine can decode. Returns
    /// the name of the machine, and the command.
    pub(super) fn check_command<'a>(
        &self,
        core: &Core,
        write: &'a Write,
        conditions: &Conditions,
    ) -> Result<(&'a str, Decoded), ErrorCode> {
        let writes = if let Write::Multi(writes) = write { &writes[..] } else { std::slice::from_ref(write) };
        let Some((Write::SetData { path, data: Some(command), expected: ExpectedVersion::Any }, checks)) =
            writes.split_last()
        else {
            return Err(ErrorCode::BadArguments);
        };
        if conditions.of(checks.len()) != Some(Condition::Command)
            || !checks.iter().all(|check| matches!(check, Write::Check { .. }))
        {
            return Err(ErrorCode::BadArguments);
        }
        let name = name_in(path.as_str()).ok_or(ErrorCode::NoMachine)?;
        let Some(version) = self.version_of(core, name) else {
            let is_offered = self.machines.offers.values().flatten().any(|offer| *offer.name == *name);
            return Err(if is_offered {
                ErrorCode::MachineNotReady
            } else {
                core.state.machines.absence(name)
            });
        };
        if command.len() > core.config.limits.data_len {
            return Err(ErrorCode::CommandTooLarge);
        }
        Ok((name, core.config.machines.decode_command(name, version, command).ok_or(ErrorCode::OtherTypes)?))
    }
}

/// Returns what to log for a command that was checked: the command alone, or a refusal. Only that of a check names an operation.
pub(super) fn command_entry(write: &Write, prepared: Result<Txn, Refusal>) -> (EntryKind, Txn) {
    let checks = if let Write::Multi(writes) = write { writes.len().saturating_sub(1) } else { 0 };
    let command = prepared.and_then(|txn| match txn {
        Txn::Multi(mut txns) => txns.pop().ok_or(ErrorCode::BadArguments.into()),
        txn => Ok(txn),
    });
    match command {
        Ok(txn) => (EntryKind::Command, txn),
        Err(Refusal { code, operation }) => {
            let operation = operation.filter(|index| (*index as usize) < checks);
            (EntryKind::Plain, Txn::Refused(Refusal { code, operation }))
        }
    }
}

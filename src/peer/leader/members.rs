//! Dynamic reconfiguration: membership changes while the ensemble runs.
//!
//! 1. The leader creates the node `/zookeeper/config/next` with the new members. From then on, all servers know the
//!    addresses of the new members, which can join and receive the data.
//! 2. Once the new voters are synced, ZAB switches its quorum to them; see `zab/leader/voters`. A change of observers
//!    or addresses skips this step, and normally step 1 too.
//! 3. One transaction writes the new members to `/zookeeper/config` and deletes `next`.
//!
//! If step 2 is not possible, the leader deletes `next`, and everything is as before.
//!
//! # Why this is safe
//!
//! The two znodes do not determine the quorum. They only record which change to make. ZAB changes the voters, and does
//! so safely between any two lists of voters. Only one change can be in progress, because there is only one `next` node.
//!
//! Any leader can continue a change, because only these cases are possible:
//!
//! | `next` | the voters that decide | the leader |
//! |---|---|---|
//! | does not exist | those in `/zookeeper/config` | has nothing to do |
//! | exists | those in `/zookeeper/config` | does step 2, or deletes `next` |
//! | exists | those in `next` | does step 3 |
//!
//! Two rules exclude all other cases. First, the voters change only to those in a committed `next`. Second, a leader
//! deletes `next` only in step 3, or while the old voters decide. If `next` is deleted while the old voters decide, the
//! new voters can no longer take over: a server that still knows both lists needs votes from a quorum of the old
//! voters, and at least one voter in that quorum has logged the deletion.

mod lists;
mod notes;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::quorum::Quorum;
use crate::types::{
    Acl, Caller, Condition, Conditions, CreateMode, ErrorCode, ExpectedVersion, Origin, Refusal, ServerId,
    SessionId, Time, Write, Zxid,
};

use super::super::core::Core;
use super::super::leader_messages::LeaderReply;
use super::super::members::{CONFIG, Configuration, NEXT, Notes, may_change_members, superuser};
use super::super::{Ensemble, MemberChange, REPLICAS};
use super::Leader;

/// The leader's unreplicated state for membership changes. A new leader can continue a change without it.
#[derive(Debug, Default)]
pub(super) struct MemberChanges {
    /// Each server's configured member list, as the server reported it, and its hash.
    lists: BTreeMap<ServerId, (Ensemble, u64)>,
    /// Whether a server has reported its list since the notes were last compared with `lists`.
    has_new_lists: bool,
    /// The clients that wait for the change in progress.
    requesters: Vec<Origin>,
    /// The last transaction that was proposed for a change. The change does not continue until this transaction is applied.
    proposed: Zxid,
    /// The last notes that this leader proposed, and the zxid of that proposal.
    notes: Option<(Zxid, Notes)>,
    /// The new members of the last change that this leader began.
    begun: Option<Ensemble>,
    /// Whether `begun` comes from edited lists, and not from a client.
    is_adopted: bool,
    /// Whether `proposed` completes a change.
    is_completing: bool,
    /// When the leader began to wait for new voters that are not connected.
    waiting_since: Option<Time>,
    /// Whether ZAB was asked to change the voters.
    is_attempted: bool,
    /// Earliest time of the next attempt to adopt a member list that an operator has edited in the servers'
    /// configurations. Delays the retry if an attempt fails.
    next_adoption: Time,
    /// Whether the leader has reported that the servers are configured with an outdated list.
    has_reported_outdated: bool,
}

impl Leader {
    /// Starts a change that a client requests. The client gets its reply when the change is complete or undone. To cancel a
    /// change in progress, a client requests the current members as the new member list.
    ///
    /// # Errors
    ///
    /// Returns the error code if the change is refused.
    pub(super) fn change_members(
        &mut self,
        core: &mut Core,
        origin: Origin,
        caller: &Caller,
        change: &MemberChange,
    ) -> Result<(), ErrorCode> {
        if !self.sessions.is_live(&core.state, caller.session) {
            return Err(self.sessions.refusal(caller.session));
        }
        if core.config.standalone {
            return Err(ErrorCode::Unimplemented);
        }
        if !may_change_members(&core.state.tree, caller) {
            return Err(ErrorCode::NoAuth);
        }
        let current = self.current_members(core);
        let members = change.apply(&current).map_err(|_| ErrorCode::BadArguments)?;
        let version = core.members.current.as_ref().map_or(Zxid::ZERO, |current| current.version);
        let is_expected = change.expected.is_none_or(|expected| expected == version);
        match &core.members.next {
            // The client retries its request after a connection loss.
            Some(next) if **next == members => {
                self.members.requesters.push(origin);
                if self.members.proposed > core.state.applied {
                    // The last step is already proposed, and the replies to the earlier requesters are already queued.
                    // So this client needs its own reply.
                    let is_undone = next.voters() != core.zab.membership().voters;
                    let refusal = is_undone.then_some(ErrorCode::NewConfigNoQuorum);
                    self.answer_requesters(self.members.proposed, refusal);
                }
                return Ok(());
            }
            // The members are as requested, before and after the change in progress. So that change is not affected.
            Some(next) if members == current && change.apply(next).is_ok_and(|after| after == **next) => {
                let Origin { server, client, number } = origin;
                self.reply(server, core.zab.tip(), LeaderReply::MembersChanged { client, number });
                return Ok(());
            }
            // The client cancels the change.
            Some(next) if members == current && next.voters() != core.zab.membership().voters => {
                if !is_expected {
                    return Err(ErrorCode::BadVersion);
                }
                self.undo(core);
            }
            Some(_) => return Err(ErrorCode::ReconfigInProgress),
            None if self.members.proposed > core.state.applied => {
                if self.members.begun.as_ref() != Some(&members) {
                    return Err(ErrorCode::ReconfigInProgress);
                }
                // The client retries its request before the first step is applied.
                self.members.requesters.push(origin);
                if self.members.is_completing {
                    self.answer_requesters(self.members.proposed, None);
                }
                return Ok(());
            }
            None => {}
        }
        if members == current {
            self.members.requesters.push(origin);
            self.answer_requesters(core.zab.tip(), None);
            return Ok(());
        }
        if !is_expected {
            return Err(ErrorCode::BadVersion);
        }
        if self.gives_address_of_another(core, &current, &members) {
            return Err(ErrorCode::BadArguments);
        }
        // Check that the new voters can form a quorum. A server that does not vote yet is assumed to be available,
        // because it may still join. A current voter must already be synced.
        let may_decide = |server| !core.zab.quorum().is_voter(server) || is_synced(core, server);
        if !Quorum::from(&members.voters()).is_reached(may_decide) {
            return Err(ErrorCode::NewConfigNoQuorum);
        }
        self.members.requesters.push(origin);
        let members = self.with_commanded_addresses(&current, members);
        let begun = self.begin(core, &members, false);
        if begun.is_err() {
            self.members.requesters.pop();
        }
        begun
    }

    /// Does the next step of a change in progress. Returns whether there was something to do.
    pub(in super::super) fn continue_member_change(&mut self, core: &mut Core) -> bool {
        let Some(next) = core.members.next.clone() else { return self.handle_new_lists(core) };
        if self.members.proposed > core.state.applied || !self.epoch_accepts_proposals(core) {
            return false;
        }
        let (membership, voters) = (core.zab.membership(), next.voters());
        if membership.previous.is_some() {
            return false;
        }
        if membership.voters == voters {
            return self.quorum_reported_lists(core) && self.complete(core, &next).is_ok();
        }
        if self.members.is_attempted {
            return self.undo(core);
        }
        let joining = || voters.iter().map(|voter| voter.server).filter(|voter| !is_synced(core, *voter));
        let has_quorum = Quorum::from(&voters).is_reached(|server| is_synced(core, server));
        if has_quorum
            && (joining().all(|server| core.zab.quorum().is_voter(server))
                || self.is_configured_by_quorums(core, &next))
        {
            self.members.is_attempted = true;
            core.zab.change_voters(core.now.time, voters);
            return true;
        }
        let (now, limit) = (core.now.time, joining_timeout(core));
        let is_connected = |server| core.zab.learners().any(|learner| learner.server == server);
        if joining().any(is_connected) {
            self.members.waiting_since = None;
        }
        *self.members.waiting_since.get_or_insert(now) + limit <= now && self.undo(core)
    }

    /// Returns the members in effect.
    fn current_members(&self, core: &Core) -> Ensemble {
        if let Some(current) = &core.members.current {
            return (*current.members).clone();
        }
        let mut members = self.with_reachable_address(core.config.server, core.config.ensemble.clone());
        members.set_voters(&core.zab.membership().voters);
        members.with_overridable(|_| true)
    }

    /// Proposes the first step of a change, or the last one if the voters stay the same.
    fn begin(&mut self, core: &mut Core, members: &Ensemble, is_adopted: bool) -> Result<(), ErrorCode> {
        (self.members.begun, self.members.is_adopted) = (Some(members.clone()), is_adopted);
        let membership = core.zab.membership();
        if members.voters() == membership.voters
            && membership.previous.is_none()
            && self.quorum_reported_lists(core)
        {
            return self.complete(core, members);
        }
        (self.members.waiting_since, self.members.is_attempted) = (None, false);
        let (data, acl, mode) = (Some(members.to_stored().into()), Acl::read_only(), CreateMode::PERSISTENT);
        self.propose_step(core, &Write::Create { path: NEXT.into(), data, acl, mode }).map(drop)
    }

    /// Proposes the last step of a change.
    fn complete(&mut self, core: &mut Core, members: &Ensemble) -> Result<(), ErrorCode> {
        let version = core.zab.next_zxid().ok_or(ErrorCode::Throttled)?;
        let lists = self.unedited_lists(core, members);
        let outdated = self.outdated_lists(core, members);
        let text = Configuration { members: members.clone().into(), lists, outdated, version }.to_string();
        let mut writes = vec![Write::SetData {
            path: CONFIG.into(),
            data: Some(text.into()),
            expected: ExpectedVersion::Any,
        }];
        writes.extend(core.members.next.is_some().then(delete_next));
        let mut notes = self.latest_notes(core).clone();
        let is_member =
            |server| [members, core.members.in_effect()].iter().any(|list| list.member(server).is_some());
        notes.guests.retain(|guest| !is_member(*guest));
        notes.edits.clear();
        writes.extend(self.write_notes(core, &notes));
        let zxid = self.propose_step(core, &Write::Multi(writes))?;
        self.members.notes = Some((zxid, notes));
        (self.members.is_completing, self.members.has_reported_outdated) = (true, false);
        self.members.next_adoption = Time::ZERO;
        self.answer_requesters(zxid, None);
        Ok(())
    }

    /// Proposes to undo a change. Returns whether that was possible.
    fn undo(&mut self, core: &mut Core) -> bool {
        let Ok(zxid) = self.propose_step(core, &delete_next()) else { return false };
        self.answer_requesters(zxid, Some(ErrorCode::NewConfigNoQuorum));
        true
    }

    /// Proposes a step of a change.
    fn propose_step(&mut self, core: &mut Core, write: &Write) -> Result<Zxid, ErrorCode> {
        let zxid = self.propose_own(core, write)?;
        (self.members.proposed, self.members.is_completing) = (zxid, false);
        Ok(zxid)
    }

    fn propose_own(&mut self, core: &mut Core, write: &Write) -> Result<Zxid, ErrorCode> {
        let zxid = core.zab.next_zxid().ok_or(ErrorCode::Throttled)?;
        let tree = &core.state.tree;
        let txn = tree
            .prepare(&mut self.outstanding, &superuser(), zxid, core.now.wall, write)
            .map_err(|refusal| refusal.code)?;
        self.propose(core, zxid, SessionId::NONE, None, None, txn);
        Ok(zxid)
    }

    /// Answers the clients that wait for the change, once their servers have applied `zxid`.
    fn answer_requesters(&mut self, zxid: Zxid, refusal: Option<ErrorCode>) {
        for Origin { server, client, number } in std::mem::take(&mut self.members.requesters) {
            let reply = match refusal {
                Some(code) => LeaderReply::Denied { client, number, code },
                None => LeaderReply::MembersChanged { client, number },
            };
            self.reply(server, zxid, reply);
        }
    }
}

/// Refuses a client's write to `/zookeeper/config` or a node below it. Only the leader may change these nodes, except
/// that a client may set their ACLs. The ACL only selects the error code. It must not decide whether the write is
/// refused, because an outstanding transaction may already have replaced the ACL.
///
/// Only a client that may change the members may write `/zookeeper/replicas`, because that node decides who is a member.
pub(super) fn check_protected(
    core: &Core,
    caller: &Caller,
    write: &Write,
    conditions: &Conditions,
) -> Result<(), Refusal> {
    let (writes, is_multi) = if let Write::Multi(writes) = write {
        (&writes[..], true)
    } else {
        (std::slice::from_ref(write), false)
    };
    let is_below = |path: &str| path.strip_prefix(CONFIG).is_some_and(|rest| rest.starts_with('/'));
    let is_protected = |(index, write): (usize, &Write)| match write {
        Write::Create { path, .. } if path.as_str() == CONFIG => {
            conditions.of(index) == Some(Condition::OrReplace)
        }
        Write::Create { path, .. } | Write::Delete { path, .. } | Write::DeleteTree { path, .. }
            if path.as_str() == REPLICAS =>
        {
            !may_change_members(&core.state.tree, caller)
        }
        Write::SetData { path, .. } => path.as_str() == CONFIG || is_below(path.as_str()),
        // The tree itself refuses to create or delete `/zookeeper/config`.
        Write::Create { path, .. } | Write::Delete { path, .. } | Write::DeleteTree { path, .. } => {
            is_below(path.as_str())
        }
        Write::SetAcl { .. } | Write::Check { .. } | Write::Multi(_) => false,
    };
    let Some(index) = writes.iter().enumerate().position(is_protected) else { return Ok(()) };
    let may_write = may_change_members(&core.state.tree, caller);
    let code = if may_write { ErrorCode::BadArguments } else { ErrorCode::NoAuth };
    Err(Refusal { code, operation: u32::try_from(index).ok().filter(|_| is_multi) })
}

fn delete_next() -> Write {
    Write::Delete { path: NEXT.into(), expected: ExpectedVersion::Any }
}

/// Returns whether a server leads, or is synced with this leader.
fn is_synced(core: &Core, server: ServerId) -> bool {
    server == core.config.server
        || core.zab.learners().any(|learner| learner.server == server && learner.synced)
}

/// Returns how long new voters may take to connect. A server that looks for a leader repeats its notification at least
/// twice in this time, even with jitter.
fn joining_timeout(core: &Core) -> Duration {
    core.config.timing.notification_max.saturating_mul(3)
}

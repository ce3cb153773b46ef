//! Checks the conditions with which the leader decides for a client: alternatives, and bounds for the children of a node.

use quorate::peer::{Answer, Reply};
use quorate::types::{Condition, Conditions, ErrorCode, Write, WriteResult, Zxid};

use super::outcome::path_of;
use super::tree::Violation;
use super::{ReferenceHistory, just_before};
use crate::CoveragePoint;

impl ReferenceHistory {
    /// Returns the [alternative](Condition::OrElse) that `reply` shows as executed, and checks that each earlier one had a reason to
    /// fail. Returns `None` if the write has no alternatives, or was refused.
    pub(in crate::checks) fn executed_alternative(
        &self,
        write: &Write,
        conditions: &Conditions,
        reply: &Reply,
    ) -> Result<Option<(Write, Conditions)>, Violation> {
        let (Write::Multi(writes), Ok(Answer::Written(WriteResult::Multi(results)))) = (write, &reply.result)
        else {
            return Ok(None);
        };
        let operations: Vec<_> =
            writes.iter().enumerate().map(|(index, write)| (write, conditions.of(index))).collect();
        if !operations.iter().any(|(_, condition)| ends_alternative(*condition)) {
            return Ok(None);
        }
        let is_first_answer = self.at(reply.zxid).is_some_and(|entry| !entry.repeated);
        for alternative in operations.split_inclusive(|(_, condition)| ends_alternative(*condition)) {
            let has_result = |((write, _), result): (&(&Write, _), &WriteResult)| match (write, result) {
                (Write::Create { path, mode, .. }, WriteResult::Created { path: made, .. }) => {
                    made.as_str() == path.as_str()
                        || mode.sequential && made.as_str().starts_with(path.as_str())
                }
                _ => true,
            };
            if alternative.len() == results.len() && alternative.iter().zip(results).all(has_result) {
                let own = alternative
                    .iter()
                    .enumerate()
                    .filter_map(|(index, (_, condition))| Some((index, (*condition)?)));
                let conditions =
                    own.fold(Conditions::default(), |all, (index, condition)| all.with(index, condition));
                return Ok(Some((
                    Write::Multi(alternative.iter().map(|(write, _)| (*write).clone()).collect()),
                    conditions,
                )));
            }
            // An operation after one that changes something cannot be judged by the earlier state.
            let is_plain =
                alternative.iter().rev().skip(1).all(|(write, _)| matches!(write, Write::Check { .. }));
            let before = just_before(reply.zxid);
            if is_first_answer
                && is_plain
                && !alternative.iter().any(|(write, condition)| self.may_fail(write, *condition, before))
            {
                return Err((
                    "RefusedForReason",
                    format!("{alternative:?} was skipped at {}, but would have succeeded", reply.zxid),
                ));
            }
            self.coverage.sometimes(CoveragePoint::LaterAlternative);
        }
        Err(("DoneAsAsked", format!("{results:?} are not the results of an alternative of {write:?}")))
    }

    /// Checks that a write which was executed at `zxid` has kept the bounds that no later operation of it could exceed.
    pub(in crate::checks) fn check_bounds(
        &self,
        write: &Write,
        conditions: &Conditions,
        zxid: Zxid,
    ) -> Result<(), Violation> {
        let Write::Multi(writes) = write else { return Ok(()) };
        let only_checks = |writes: &[Write]| {
            writes.iter().all(|write| {
                !matches!(write, Write::Create { .. } | Write::Delete { .. } | Write::DeleteTree { .. })
            })
        };
        for (index, write) in writes.iter().enumerate() {
            let Some(Condition::AtMostChildren(count)) = conditions.of(index) else { continue };
            let (earlier, later) = writes.split_at(index);
            let state = if only_checks(earlier) {
                Some(just_before(zxid))
            } else {
                only_checks(later).then_some(zxid)
            };
            let is_first_answer = self.at(zxid).is_some_and(|entry| !entry.repeated);
            if is_first_answer && state.is_some_and(|state| self.has_more_children(write, count, state)) {
                return Err((
                    "VersionHolds",
                    format!(
                        "{write:?} was executed at {zxid}, although its node had more than {count} children"
                    ),
                ));
            }
        }
        Ok(())
    }

    fn may_fail(&self, write: &Write, condition: Option<Condition>, before: Zxid) -> bool {
        match (write, condition) {
            (_, Some(Condition::AtMostChildren(count))) => self.has_more_children(write, count, before),
            (Write::Create { mode, .. }, _) if mode.sequential => {
                self.has_reason(&[], write, ErrorCode::NoNode, before)
            }
            (_, None | Some(Condition::OrElse { .. })) => [ErrorCode::NoNode, ErrorCode::NodeExists]
                .into_iter()
                .any(|code| self.has_reason(&[], write, code, before)),
            (_, Some(_)) => true,
        }
    }

    fn has_more_children(&self, write: &Write, count: u32, zxid: Zxid) -> bool {
        self.tree.at(path_of(write), zxid).is_some_and(|node| node.stat.num_children.unsigned_abs() > count)
    }
}

const fn ends_alternative(condition: Option<Condition>) -> bool {
    matches!(condition, Some(Condition::OrElse { .. }))
}

//! Writes with conditions, and `put`.

use quorate::client::{Client, ClientError, Multi};
use quorate::types::{ErrorCode, ExpectedVersion, Stat, WriteResult, Zxid};

use super::{Worker, ignore_refusal};
use crate::CoveragePoint;

const ANY: ExpectedVersion = ExpectedVersion::Any;

/// A node that only one client writes, so that the client knows the outcome of each condition.
#[derive(Default)]
pub(super) struct OwnNode {
    /// The `czxid` and the `mzxid`, while the node exists.
    current: Option<(Zxid, Zxid)>,
    /// The same, before the last change of an existing node.
    earlier: (Zxid, Zxid),
}

impl Worker {
    /// Writes a shared path. The condition is on the first operation, where the oracle checks it.
    pub(super) async fn write_with_condition(&mut self, client: &Client) -> Result<(), ClientError> {
        let path = self.path();
        let other = self.path();
        let data = self.data().unwrap_or_default();
        match self.rng.below(4) {
            0 => return client.put(path, data).await.map(drop),
            1 => return client.multi().check_absent(path).put(other, data).await.map(drop),
            _ => {}
        }
        let Some(Stat { czxid, mzxid, .. }) = client.exists(path.clone()).await? else { return Ok(()) };
        // Other clients may change the node meanwhile.
        self.pause().await;
        let zxid = if self.rng.chance(1, 2) { czxid } else { mzxid };
        match self.rng.below(3) {
            0 => client.set(path, data).if_modified_at(zxid).await.map(drop),
            1 => client.delete(path).if_modified_at(zxid).await,
            _ => client.multi().check(path, ANY).if_created_at(zxid).put(other, data).await.map(drop),
        }
    }

    /// Writes a child of the client's `own` node. The condition is on a later operation, where only the client checks it.
    pub(super) async fn change_own_node(
        &mut self,
        client: &Client,
        own: &str,
        node: &mut OwnNode,
    ) -> Result<(), ClientError> {
        let (multi, expected) =
            self.draw_change(client.multi().check(own, ANY), &format!("{own}/child"), node);
        let refusal = match multi.await {
            Ok(results) => {
                node.update(results.last());
                None
            }
            Err(ClientError::Refused(refusal))
                if matches!(
                    refusal.code,
                    ErrorCode::NoNode | ErrorCode::NodeExists | ErrorCode::BadVersion
                ) =>
            {
                Some(refusal.code)
            }
            other => return ignore_refusal(other),
        };
        self.sometimes(if refusal.is_some() {
            CoveragePoint::ConditionFails
        } else {
            CoveragePoint::ConditionHolds
        });
        if refusal != expected {
            self.violated(
                "ConditionsHold",
                format!("a write below {own} has the refusal {refusal:?}, but should have {expected:?}"),
            );
        }
        Ok(())
    }

    /// Adds an operation to `multi`. Also returns why it must be refused, if it must.
    fn draw_change(&mut self, multi: Multi, path: &str, node: &OwnNode) -> (Multi, Option<ErrorCode>) {
        let (czxid, mzxid) = match node.current {
            Some(current) if self.rng.chance(1, 2) => current,
            _ => node.earlier,
        };
        match (self.rng.below(4), node.current) {
            (0, current) => (multi.check_absent(path), current.map(|_| ErrorCode::NodeExists)),
            (1, Some((_, actual))) => (
                multi.set(path, "", ANY).if_modified_at(mzxid),
                (mzxid != actual).then_some(ErrorCode::BadVersion),
            ),
            (2, Some((actual, _))) => {
                (multi.delete(path, ANY).if_created_at(czxid), (czxid != actual).then_some(ErrorCode::NoNode))
            }
            _ => (multi.put(path, ""), None),
        }
    }
}

impl OwnNode {
    fn update(&mut self, result: Option<&WriteResult>) {
        let new = match result {
            Some(WriteResult::Created { stat, .. } | WriteResult::DataSet(stat)) => {
                Some((stat.czxid, stat.mzxid))
            }
            Some(WriteResult::Deleted) => None,
            _ => return,
        };
        self.earlier = std::mem::replace(&mut self.current, new).unwrap_or(self.earlier);
    }
}

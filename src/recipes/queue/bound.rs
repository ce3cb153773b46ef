//! Adds an item to a queue with a bound.
//!
//! The leader counts the items. All else in this file serves only the rollout from 0.1.9, whose servers cannot do that, and whose
//! producers count for themselves and take turns in a [line](Line).

use super::super::RecipeError;
use super::super::line::{Line, local_turn};
use super::Queue;
use crate::client::{ClientError, Multi};
use crate::types::{CreateMode, ErrorCode, ExpectedVersion, Refusal, Write, ZnodePath};

impl Queue {
    pub(super) async fn put_within(
        &self,
        bound: u32,
        path: &ZnodePath,
        data: &[u8],
    ) -> Result<(), RecipeError> {
        let Self { client, entries, .. } = self;
        let add = |multi: Multi| multi.create_child(client, entries, path, data, Some(bound), None);
        // Each item makes the write of a producer in the line fail, so the first of them goes first.
        let line = Line::new(client, entries)?;
        let mut added = add(client.multi().check_children(line.path(), 0)).await;
        if let Err(ClientError::Refused(Refusal {
            code: ErrorCode::NotEmpty | ErrorCode::NoAuth,
            operation: Some(0),
        })) = added
        {
            line.let_first_finish().await;
            added = add(client.multi()).await;
        }
        match added {
            Ok(_) => Ok(()),
            Err(error) if error.is(ErrorCode::NotEmpty) => Err(RecipeError::Full(self.path.clone())),
            Err(ClientError::Refused(Refusal { code: ErrorCode::BadArguments, operation: Some(0) })) => {
                self.put_in_turn(bound, path, data).await
            }
            // The index of the operation means nothing to the caller.
            Err(ClientError::Refused(refusal)) => Err(ClientError::from(refusal.code).into()),
            Err(error) => Err(error.into()),
        }
    }

    async fn put_in_turn(&self, bound: u32, path: &ZnodePath, data: &[u8]) -> Result<(), RecipeError> {
        let _turn = local_turn(&self.client, &self.entries).await?;
        let mut line = Line::new(&self.client, &self.entries)?;
        loop {
            let (stat, is_contended) = line.look_during(self.client.exists(&self.entries)).await;
            let stat = stat?;
            if i64::from(stat.map_or(0, |stat| stat.num_children)) >= i64::from(bound) {
                return Err(RecipeError::Full(self.path.clone()));
            }
            if is_contended && !line.has_joined() {
                line.join_and_wait().await;
                continue;
            }
            // Either transaction fails if another client has added an item since the items were counted.
            let multi = match stat {
                Some(stat) => self
                    .client
                    .multi()
                    .write(Write::SetData {
                        path: (&self.entries).into(),
                        data: None,
                        expected: ExpectedVersion::Exactly(stat.version),
                    })
                    .if_created_at(stat.czxid),
                None => match self.client.missing_parents(&self.entries).await? {
                    parents if parents.is_empty() => continue,
                    parents => parents.into_iter().fold(self.client.multi(), Multi::write),
                },
            };
            match multi.create(path, data, CreateMode::PERSISTENT_SEQUENTIAL).await {
                Err(error) if error.is(ErrorCode::NoNode) || error.is(ErrorCode::BadVersion) => {}
                Err(error) if error.is(ErrorCode::NodeExists) && stat.is_none() => {}
                outcome => {
                    outcome?;
                    line.leave().await;
                    return Ok(());
                }
            }
            line.join_and_wait().await;
        }
    }
}

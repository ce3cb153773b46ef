//! Reads of children with their data, and of whole subtrees.

use std::pin::pin;

use futures::future::{Either, select};

use quorate::client::{Client, ClientError, Multi, SubtreeItem};
use quorate::recipes::{Mirror, RecipeError};
use quorate::types::{ZnodePath, Zxid};

use super::{Worker, ignore_refusal};
use crate::CoveragePoint;
use crate::checks::SubtreeItems;

impl Worker {
    /// Reads up to three short pages of entries. The oracle checks each page.
    pub(super) async fn list_entries(&mut self, client: &Client) -> Result<(), ClientError> {
        let path = self.path();
        let mut after: Box<str> = if self.rng.chance(1, 4) { "b" } else { "" }.into();
        for _ in 0..3 {
            let read = client
                .entries(path.clone())
                .after(after)
                .limit(u32::try_from(self.rng.below(6)).unwrap_or(1));
            let page = if self.rng.chance(1, 4) { read.linearizable() } else { read }.await?;
            let Some(next) = page.next else { break };
            self.sometimes(CoveragePoint::EntriesContinued);
            after = next;
        }
        Ok(())
    }

    /// Follows a subtree for a while, as a stream or with a mirror, and changes it meanwhile.
    pub(super) async fn follow_subtree(&mut self, client: &Client) -> Result<(), ClientError> {
        // The whole tree can be large, and the servers compute parts of it.
        let Some(root) = self.path().parse().ok().filter(|root| root.as_str() != "/") else { return Ok(()) };
        if self.rng.chance(1, 2) {
            ignore_refusal(self.read_subtree(client, &root).await)?;
        } else if let Err(RecipeError::Client(error)) = self.read_mirror(client, &root).await {
            ignore_refusal::<()>(Err(error))?;
        }
        // A request of the dropped stream may be unanswered. The oracle must know which identities it has.
        ignore_refusal(client.sync().await)
    }

    async fn read_subtree(&mut self, client: &Client, root: &ZnodePath) -> Result<(), ClientError> {
        let mut check = SubtreeItems::new(root.clone(), client.who_am_i().await?, client.last_seen());
        let mut subtree = client.subtree(root);
        for _ in 0..self.rng.below(6) {
            let mut items = Vec::new();
            let reading = async {
                while let Some(item) = subtree.next().await {
                    items.push((item?, client.last_seen()));
                }
                Ok(())
            };
            let ended = match select(pin!(reading), pin!(self.change_subtree(client, root))).await {
                Either::Left((ended, _)) | Either::Right((ended, _)) => ended,
            };
            for (item, seen) in items.iter() {
                self.check_item(&mut check, item, *seen);
            }
            ended?;
        }
        // A stream that never catches up keeps the client from finishing, which liveness mode reports.
        let end = client.last_seen();
        while self.oracle.is_subtree_behind(&check, end) {
            let Some(item) = subtree.next().await else { break };
            self.check_item(&mut check, &item?, client.last_seen());
        }
        Ok(())
    }

    /// Checks the view of a mirror after each change that it reports, and after waiting for the client's own writes.
    async fn read_mirror(&mut self, client: &Client, root: &ZnodePath) -> Result<(), RecipeError> {
        let mut check = SubtreeItems::new(root.clone(), client.who_am_i().await?, client.last_seen());
        let (mirror, mut changes) = Mirror::of_tree(client, root).await?;
        for _ in 0..self.rng.below(6) {
            let mut views = Vec::new();
            let reading = async {
                while let Some(change) = changes.next().await {
                    change?;
                    views.push((mirror.nodes(), (Zxid::ZERO, client.last_seen())));
                }
                Ok::<_, RecipeError>(())
            };
            let writing = async {
                let pair =
                    |multi: Multi, name| multi.put(format!("{root}/{name}"), client.last_seen().to_string());
                ignore_refusal(["a", "b"].into_iter().fold(client.multi(), pair).await)?;
                self.change_subtree(client, root).await?;
                let written = client.last_seen();
                mirror.wait_for(written).await?;
                Ok::<_, RecipeError>(written)
            };
            let written = match select(pin!(reading), pin!(writing)).await {
                Either::Left((ended, _)) => return ended,
                Either::Right((written, _)) => written?,
            };
            views.push((mirror.nodes(), (written, client.last_seen())));
            for (view, range) in views {
                self.sometimes(CoveragePoint::MirrorViewed);
                if let Err(what) = self.oracle.mirror_view(&mut check, &view, range) {
                    self.violated("MirrorViews", what);
                }
            }
        }
        Ok(())
    }

    /// Puts a node into the subtree, makes a random call at the same time, and pauses.
    async fn change_subtree(&mut self, client: &Client, root: &ZnodePath) -> Result<(), ClientError> {
        let path = format!("{root}{}", self.path().as_str().trim_end_matches('/'));
        let put = client.put(path, self.data().unwrap_or_default());
        let (put, other) = futures::future::join(put, self.call(client)).await;
        ignore_refusal(put).and(ignore_refusal(other))?;
        self.pause().await;
        Ok(())
    }

    fn check_item(&self, check: &mut SubtreeItems, item: &SubtreeItem, seen: Zxid) {
        self.sometimes(match item {
            SubtreeItem::Nodes(_) => CoveragePoint::SubtreeRead,
            SubtreeItem::Changed(_) => CoveragePoint::SubtreeChanged,
            _ => CoveragePoint::SubtreeGap,
        });
        if let Err(what) = self.oracle.subtree_item(check, item, seen) {
            self.violated("SubtreeItems", what);
        }
    }
}

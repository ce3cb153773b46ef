//! The reconcile queue. It has one item and one handler for each deployment, and runs as a job on one replica.

use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _, future::BoxFuture, stream, stream::FuturesUnordered};
use quorate::{client::MachineClient, recipes::Term, service::BoxError};
use tokio::sync::{Semaphore, watch};
use tokio::time::timeout;

use crate::store::{Query, Store, follow};
use crate::{Deployment, Listing};

/// Runs a deployment. For each name, even a removed one, it must remember the highest pair of fencing token and revision, and reject
/// a call with a lower pair.
pub type Orchestrator =
    Arc<dyn Fn(u64, Deployment) -> BoxFuture<'static, Result<(), BoxError>> + Send + Sync>;

pub(crate) async fn run(
    store: MachineClient<Store>,
    orchestrator: Orchestrator,
    term: Term,
) -> Result<(), BoxError> {
    let (calls, repeats) = (Semaphore::new(16), Semaphore::new(8));
    let apply = async |item: &mut watch::Receiver<Deployment>| {
        // Deployments that are only applied again must not hold up the changes.
        let _turn = tokio::select! {
            biased;
            () = item.wait_for(|wanted| !wanted.is_applied).map(drop) => None,
            turn = repeats.acquire() => Some(turn?),
        };
        let _permit = calls.acquire().await?;
        let wanted = item.borrow_and_update().clone();
        timeout(Duration::from_secs(30), orchestrator(term.token().into(), wanted.clone())).await??;
        if !wanted.is_applied {
            store.send(Deployment { is_applied: true, ..wanted }).guarded_by(&term).await?;
        }
        Ok::<_, BoxError>(())
    };
    let handle = async |mut item: watch::Receiver<Deployment>| {
        let mut failures = 0;
        loop {
            let applied = apply(&mut item)
                .await
                .inspect_err(|error| tracing::warn!(error, name = item.borrow().name, "retrying"));
            let backoff = applied.map_or(Duration::from_secs(1 << failures.min(8)), |()| Duration::MAX);
            failures = match timeout(backoff, item.changed()).await {
                Ok(Ok(())) => 0,
                Ok(Err(_removed)) => return,
                Err(_elapsed) => failures + 1,
            };
        }
    };
    // Each term applies all deployments again, because a restore can have taken them back to older images.
    let page = |after| store.query(Query::Deployments(after)).linearizable();
    let Listing { deployments: mut all, revision } = page(String::new()).await?.unwrap_or_default();
    while let Some(last) = all.last()
        && let Some(next) = page(last.name.clone()).await?.filter(|next| !next.deployments.is_empty())
    {
        all.extend(next.deployments);
    }
    let mut changes = pin!(stream::iter(all).map(Ok).chain(follow(store.clone(), revision)));
    let (mut items, mut handlers) =
        (BTreeMap::<String, watch::Sender<Deployment>>::new(), FuturesUnordered::new());
    loop {
        let change = tokio::select! {
            biased;
            Some(()) = handlers.next() => continue,
            change = changes.next() => change.ok_or("the controller has fallen behind the feed")??,
        };
        match items.get(&change.name) {
            None => handlers.push(handle(
                items.entry(change.name.clone()).or_insert(watch::Sender::new(change)).subscribe(),
            )),
            // A later page can be ahead of the feed.
            Some(item) if change.revision <= item.borrow().revision => {}
            Some(item) if !change.is_applied => drop(item.send_replace(change)),
            Some(_) if change.image.is_empty() => drop(items.remove(&change.name)),
            Some(_) => {}
        }
    }
}

//! A queue in which additions for one id share an item, until a handler begins that item.
//!
//! A marker node stands for the waiting item. If you delete an item that no handler has begun, delete its marker too.

use quorate::client::{Client, ClientError};
use quorate::recipes::{Item, Queue, RecipeError};
use quorate::service::BoxError;
use quorate::{CreateMode, ErrorCode, ExpectedVersion};

/// Makes sure that a handler begins the work for `id` after this call. `id` must be valid as the name of a node.
pub async fn add_once(client: &Client, queue: &Queue, id: &str) -> Result<(), ClientError> {
    match client.multi().create(marker(id), "", CreateMode::PERSISTENT).enqueue(queue, id).await {
        Err(error) if error.is(ErrorCode::NodeExists) => Ok(()),
        added => added.map(drop),
    }
}

/// Returns the item's id. Call it before the handler reads anything, so that an addition during the work gets a new item.
pub async fn begin(item: &Item) -> Result<&str, BoxError> {
    let id = std::str::from_utf8(item.data())?;
    match item.guard().write(|multi| multi.delete(marker(id), ExpectedVersion::Any)).await {
        // An earlier attempt has deleted it.
        Err(RecipeError::Client(error)) if error.is(ErrorCode::NoNode) => Ok(id),
        deleted => Ok(deleted.map(|_| id)?),
    }
}

fn marker(id: &str) -> String {
    format!("/queued-{id}")
}

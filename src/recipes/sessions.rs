use std::pin::pin;

use futures::future::{Either, select};

use crate::client::{Client, SessionState};

/// Runs `work` with a client from `open`, and runs it again with a new client each time the session expires.
///
/// The future of `work` is dropped when its session has expired, and with it all guards and recipes. So write the
/// coordination as if there was only one session. Tasks that `work` has spawned are not dropped; their calls fail.
///
/// When `work` returns for another reason, its session is closed, and this returns its result.
///
/// ```no_run
/// # use quorate::Client;
/// # use quorate::recipes::{Group, RecipeError, across_sessions};
/// # async fn example(open: fn() -> std::future::Ready<std::io::Result<Client>>) -> Result<(), Box<dyn std::error::Error>> {
/// let work = |client: Client| async move {
///     let _membership = Group::new(&client, "/workers")?.join(&"worker-7").await?;
///     std::future::pending::<Result<(), RecipeError>>().await
/// };
/// // `open` is, for example, `|| Client::connect("zk1:2181,zk2:2181")`.
/// across_sessions(open, work).await??;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// Returns the error of `open`.
pub async fn across_sessions<T, E, OpenError, Opening, Work>(
    mut open: impl FnMut() -> Opening,
    mut work: impl FnMut(Client) -> Work,
) -> Result<Result<T, E>, OpenError>
where
    Opening: Future<Output = Result<Client, OpenError>>,
    Work: Future<Output = Result<T, E>>,
{
    loop {
        let client = open().await?;
        let result = match select(pin!(work(client.clone())), pin!(expiry(&client))).await {
            Either::Left((result, _)) => Some(result),
            Either::Right(_) => None,
        };
        if let Some(result) =
            result.filter(|result| result.is_ok() || client.state() != SessionState::Expired)
        {
            // This fails only if the session has ended already.
            let _closed = client.close().await;
            return Ok(result);
        }
        tracing::warn!(session = ?client.session_id(), "the session has expired; its work starts again in a new one");
    }
}

/// Waits until the session has expired. Never completes if it is closed instead.
async fn expiry(client: &Client) {
    let mut states = client.states();
    while client.state() != SessionState::Expired {
        if states.next().await.is_none() && client.state() != SessionState::Expired {
            std::future::pending::<()>().await;
        }
    }
}

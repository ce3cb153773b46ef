//! A leader that takes requests. It is the owner of the only shard, because a `Leadership` has neither routing nor a handoff.

use axum::body::Bytes;
use axum::extract::State;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use quorate::Client;
use quorate::recipes::{Router, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope};

use crate::counter::increment;
use crate::forward::{Connect, at_owner};

/// What the handler needs of a session.
pub struct Objects {
    client: Client,
    router: Router,
}

pub async fn set_up(session: SessionScope, address: String) -> Result<Objects, BoxError> {
    let client = session.client().clone();
    let leader = Shards::new(&client, "/leader", 1)?;
    // This leader has no background work.
    let router = session.serve_shards(leader, address, |_| async { Ok(()) }).await?;
    Ok(Objects { client, router })
}

pub fn routes(service: &ServiceHandle<Objects>, connect: Connect) -> axum::Router {
    let take = post(take_ticket).with_state((service.clone(), connect));
    axum::Router::new().route("/tickets", take).layer(service.drain_layer())
}

async fn take_ticket(
    State((service, connect)): State<(ServiceHandle<Objects>, Connect)>,
    head: Parts,
    body: Bytes,
) -> Response {
    let objects = &service.current();
    // With one shard, every key leads to the leader.
    let route = || Ok(objects.clone()?.router.route(""));
    let execute = |shard: Shard| async move {
        let ticket = increment(&objects.clone()?.client, &shard).await?;
        Ok(format!("{ticket}\n").into_response())
    };
    at_owner(connect, (&head, &body), route, execute).await
}

//! All that concerns quorate. The tests run this file in the simulator.

use std::time::Duration;

use axum::extract::{DefaultBodyLimit, Path, State};
use axum::http::{StatusCode, request::Parts};
use axum::response::{IntoResponse as _, Response};
use axum::{body::Bytes, routing::put};
use quorate::recipes::{Config, Router, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate::{Client, ExpectedVersion, Server, transport::streams::Streams};
use quorate_admin::AdminService;

use crate::app::{App, DRAIN_LIMIT, MAX_JOB_LEN, is_job_name};
use crate::forward::at_owner;

const SHARDS: u32 = 12;

/// Runs the service until `shutdown`. `serve` must start an HTTP server for its routes.
pub async fn run(
    app: App,
    serve: impl FnOnce(axum::Router),
    shutdown: impl Future<Output = ()>,
) -> Result<(), BoxError> {
    let service = ServiceHandle::new().with_drain(app.drain_pause, DRAIN_LIMIT);
    let (streams, admin) = (Streams::over_http("/quorum"), AdminService::new());
    let routes =
        axum::Router::new().route("/jobs/{name}", put(add).with_state((service.clone(), app.clone())));
    let mut routes = routes.layer(DefaultBodyLimit::max(MAX_JOB_LEN)).layer(service.drain_layer());
    if let Some(password) = &app.operator_password {
        routes = routes.merge(crate::operators::routes(&admin, password));
    }
    serve(routes.route_service("/quorum", streams.clone()).nest_service("/quorate/", admin.clone()));
    let builder = Server::builder(&app.dir).address(&app.address).seeds(&app.seeds).secret(&app.secret);
    // After a crash, the restarted process releases its predecessor's shards immediately, instead of after the session timeout.
    // WARNING: work that outlives the process, such as a child process or a database request in flight, can then overlap with the
    // next owner's work, so fence it with `shard.token()`. Turn this off if you clone running virtual machines.
    let builder = builder.end_previous_session(true).may_found(app.may_found);
    let builder = builder.streams(streams).monitor(admin.monitor());
    Ok(service.run(builder, shutdown, |session| set_up(session, app.clone())).await?)
}

/// Starts the work of one session, and returns what the handlers need.
async fn set_up(session: SessionScope, app: App) -> Result<Router, BoxError> {
    let (client, address) = (session.client().clone(), app.address.clone());
    let pause = Config::follow(&client, "/scheduler/pause", 100).await?;
    // A request can reach a shard before its work has begun, so the folders must exist first.
    for number in 0..SHARDS {
        client.create(format!("/scheduler/jobs/{number}"), "").with_parents().if_absent().await?;
    }
    let shards = Shards::new(&client, "/scheduler/shards", SHARDS)?;
    let work = move |shard| run_jobs(client.clone(), shard, pause.clone(), app.clone());
    Ok(session.serve_shards(shards, address, work).await?)
}

/// Handles `PUT /jobs/NAME`, which the owner of the job's shard executes.
async fn add(
    State((service, app)): State<(ServiceHandle<Router>, App)>,
    Path(name): Path<String>,
    head: Parts,
    content: Bytes,
) -> Response {
    if !is_job_name(&name) {
        return (StatusCode::BAD_REQUEST, "a job's name has up to 100 letters, digits and hyphens\n")
            .into_response();
    }
    let route = || Ok(service.current()?.route(&name));
    at_owner(app.connect, (&head, &content), route, |shard| store(shard, &name, &content)).await
}

async fn store(shard: Shard, name: &str, content: &[u8]) -> Result<Response, BoxError> {
    tracing::debug!(name, "storing a job");
    shard.write(|multi| multi.put(format!("/scheduler/jobs/{}/{name}", shard.number()), content)).await?;
    Ok(StatusCode::ACCEPTED.into_response())
}

/// Runs each job of a shard at least once. After an error, this starts again. `pause` is in milliseconds.
async fn run_jobs(client: Client, shard: Shard, pause: Config<u64>, app: App) -> Result<(), BoxError> {
    let folder = &format!("/scheduler/jobs/{}", shard.number());
    loop {
        let jobs = client.children(folder).watch().await?;
        for name in &jobs.value.names {
            let path = &format!("{folder}/{name}");
            let job = client.get(path).await?;
            (app.runner)(name, &job.bytes());
            shard.write(|multi| multi.delete(path, ExpectedVersion::Exactly(job.stat.version))).await?;
            tokio::time::sleep(Duration::from_millis(*pause.get())).await;
        }
        jobs.watch.await?;
    }
}

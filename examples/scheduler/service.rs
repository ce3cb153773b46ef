//! All that concerns quorate. The tests run this file in the simulator.

use std::time::Duration;

use axum::{extract::State, http::StatusCode, routing::put};
use quorate::recipes::{Config, Route, Router, Shard, Shards};
use quorate::service::{BoxError, ServiceHandle, SessionScope};
use quorate::{Client, ExpectedVersion, Server, transport::streams::Streams};
use quorate_admin::AdminService;

use crate::app::{App, DRAIN_LIMIT, Job, PATIENCE};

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
    let routes = routes.layer(service.drain_layer());
    serve(routes.route_service("/quorum", streams.clone()).nest_service("/quorate/", admin.clone()));
    let builder = Server::builder(&app.dir).address(&app.address).seeds(&app.seeds).secret(&app.secret);
    let builder = builder.streams(streams).monitor(admin.monitor());
    Ok(service.run(builder, shutdown, |session| set_up(session, app.clone())).await?)
}

/// Starts the work of one session, and returns what the handlers need.
async fn set_up(session: SessionScope, app: App) -> Result<Router, BoxError> {
    let (client, address) = (session.client().clone(), app.address.clone());
    let pause = Config::follow(&client, "/scheduler/pause", 100).await?;
    let shards = Shards::new(&client, "/scheduler/shards", 12)?;
    let work = move |shard| run_jobs(client.clone(), shard, pause.clone(), app.clone());
    Ok(session.serve_shards(shards, address, work).await?)
}

/// Stores a job if this replica owns its shard, and otherwise passes it to the owner.
async fn add(
    State((service, app)): State<(ServiceHandle<Router>, App)>,
    job: Job,
) -> Result<StatusCode, StatusCode> {
    let router = service.current()?;
    let shard = match router.route_within(&job.name, PATIENCE).await {
        Route::Mine(shard) => shard,
        Route::There(owner) => return app.forward(&owner, job).await,
        _ => return Err(StatusCode::SERVICE_UNAVAILABLE),
    };
    let path = format!("/scheduler/jobs/{}/{}", shard.number(), job.name);
    let written = shard.write(|multi| multi.put(path, job.content)).await;
    written.map(|_| StatusCode::ACCEPTED).map_err(|_| StatusCode::SERVICE_UNAVAILABLE)
}

/// Runs each job of a shard at least once. After an error, this starts again. `pause` is in milliseconds.
async fn run_jobs(client: Client, shard: Shard, pause: Config<u64>, app: App) -> Result<(), BoxError> {
    let folder = &format!("/scheduler/jobs/{}", shard.number());
    client.create(folder, "").with_parents().if_absent().await?;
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

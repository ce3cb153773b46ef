//! The HTTP side of [`AdminService`].

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};
use quorate::ErrorCode;
use quorate::node::NodeStopped;
use quorate::peer::Detail;
use serde_json::{Value, json};
use tower_service::Service;

use crate::admin::Health;
use crate::audience::Audience;
use crate::query::Parameters;
use crate::tree::BrowseError;
use crate::{AdminService, api, lists, tree, work};

/// The content security policy. It allows the admin page to load only its own three files, and to connect only to this server.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// `start.js` comes last, because it starts the page.
const SCRIPT: &str = concat!(
    include_str!("page/text.js"),
    include_str!("page/feed.js"),
    include_str!("page/pager.js"),
    include_str!("page/overview.js"),
    include_str!("page/work.js"),
    include_str!("page/tree.js"),
    include_str!("page/lists.js"),
    include_str!("page/start.js"),
);

const TEXT: &str = "text/plain; charset=utf-8";

#[derive(Clone, Copy)]
enum Route {
    Page,
    Style,
    Script,
    Metrics,
    Live,
    Ready,
    Overview,
    Lists,
    Work,
    Tree,
    Largest,
    Value,
}

const ROUTES: [(&str, Audience, Route); 12] = [
    ("/", Audience::Anyone, Route::Page),
    ("/page.css", Audience::Anyone, Route::Style),
    ("/page.js", Audience::Anyone, Route::Script),
    ("/metrics", Audience::Anyone, Route::Metrics),
    ("/health/live", Audience::Anyone, Route::Live),
    ("/health/ready", Audience::Anyone, Route::Ready),
    ("/api/overview", Audience::Anyone, Route::Overview),
    ("/api/facts", Audience::Operators, Route::Lists),
    ("/api/work", Audience::Operators, Route::Work),
    ("/api/tree", Audience::Operators, Route::Tree),
    ("/api/largest", Audience::Operators, Route::Largest),
    ("/api/value", Audience::Operators, Route::Value),
];

/// Returns the path of each route, and who may call it.
pub fn routes() -> impl Iterator<Item = (&'static str, Audience)> {
    ROUTES.into_iter().map(|(path, audience, _)| (path, audience))
}

/// Ignores the body of a request.
impl<Body> Service<Request<Body>> for AdminService {
    type Response = Response<String>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<String>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let admin = self.clone();
        let is_read = [Method::GET, Method::HEAD].contains(request.method());
        let uri = request.uri().clone();
        Box::pin(async move {
            let mut response = admin.get(&uri).await;
            if !is_read && response.status() != StatusCode::NOT_FOUND {
                response = respond(StatusCode::METHOD_NOT_ALLOWED, TEXT, "");
                response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET,HEAD"));
            }
            Ok(response)
        })
    }
}

impl AdminService {
    async fn get(&self, uri: &Uri) -> Response<String> {
        let Some((_, audience, route)) = ROUTES.into_iter().find(|(path, ..)| *path == uri.path()) else {
            return respond(StatusCode::NOT_FOUND, TEXT, "");
        };
        if audience == Audience::Operators && self.audience == Audience::Anyone {
            return failure(
                StatusCode::FORBIDDEN,
                "this route has no authentication, so it shows no nodes, sessions, jobs, shards or queues. To see them, mount \
                 `AdminService::showing_nodes` behind your authentication, and open the page there",
            );
        }
        let query = Parameters::of(uri);
        match route {
            Route::Page => file("text/html; charset=utf-8", include_str!("page/page.html")),
            Route::Style => file("text/css; charset=utf-8", include_str!("page/page.css")),
            Route::Script => file("text/javascript; charset=utf-8", SCRIPT),
            Route::Metrics => metrics_response(self.metrics().await),
            Route::Live => match self.health().await {
                Health::Silent => health(Health::Silent),
                // Also without a quorum: a restart would not help.
                _ => respond(StatusCode::OK, TEXT, "live\n"),
            },
            Route::Ready => health(self.health().await),
            _ if self.is_starting() => {
                failure(StatusCode::SERVICE_UNAVAILABLE, "the server waits for the other replicas")
            }
            Route::Overview => json_response(self.facts(Detail::Counts).await.map(|facts| {
                api::overview(&facts, &self.history().samples(), &facts.mode(false), &BTreeMap::new())
            })),
            Route::Lists => {
                json_response(self.facts(Detail::PublicLists).await.map(|facts| lists::lists(&facts, query)))
            }
            Route::Work => {
                browsed(async { work::page::collect(&self.server()?.0, &self.observed.answers).await }.await)
            }
            Route::Tree => browsed(
                async { tree::node(&self.server()?.0, &query.path(), query.selection("children")).await }
                    .await,
            ),
            Route::Largest => browsed(async { tree::largest(&self.server()?.0, &query.path()).await }.await),
            Route::Value => browsed(async { tree::value(&self.server()?.0, &query.path()).await }.await),
        }
    }
}

fn health(health: Health) -> Response<String> {
    let text = match &health {
        Health::Ready => return respond(StatusCode::OK, TEXT, "ready\n"),
        Health::Starting => "the server waits for the other replicas\n",
        Health::NotReady(reason) => &format!("{reason}\n"),
        Health::Silent => "the server does not answer\n",
    };
    respond(StatusCode::SERVICE_UNAVAILABLE, TEXT, text)
}

fn file(kind: &'static str, text: &'static str) -> Response<String> {
    let mut response = respond(StatusCode::OK, kind, text);
    let headers = [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

fn browsed(result: Result<Value, BrowseError>) -> Response<String> {
    let error = match result {
        Ok(answer) => return json_response(Ok(answer)),
        Err(error) => error,
    };
    let status = match error {
        BrowseError::Refused(ErrorCode::NoNode) => StatusCode::NOT_FOUND,
        BrowseError::Refused(ErrorCode::NoAuth) => StatusCode::FORBIDDEN,
        BrowseError::Refused(_) | BrowseError::Path(_) => StatusCode::BAD_REQUEST,
        BrowseError::NotServing | BrowseError::Stopped(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    failure(status, &error.to_string())
}

/// Returns the response for the text of the metrics.
pub fn metrics_response(text: Result<String, NodeStopped>) -> Response<String> {
    match text {
        Ok(text) => respond(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", text),
        Err(error) => respond(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{error}\n")),
    }
}

/// Returns the response for data of the page.
pub fn json_response(value: Result<Value, NodeStopped>) -> Response<String> {
    match value {
        Ok(value) => respond(StatusCode::OK, "application/json", value.to_string()),
        Err(error) => failure(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
}

/// Returns an error as JSON.
pub fn failure(status: StatusCode, error: &str) -> Response<String> {
    respond(status, "application/json", json!({ "error": error }).to_string())
}

fn respond(status: StatusCode, kind: &'static str, body: impl Into<String>) -> Response<String> {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

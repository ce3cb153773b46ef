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
use crate::browser::BrowseError;
use crate::{AdminService, api, work};

/// The content security policy. It allows the admin page to load only its own three files, and to connect only to this server.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// `page.js` comes last, because it starts the page.
const SCRIPT: &str = concat!(include_str!("page/work.js"), include_str!("page/page.js"));

const TEXT: &str = "text/plain; charset=utf-8";

/// Ignores the body of a request.
impl<Body> Service<Request<Body>> for AdminService {
    type Response = Response<String>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<String>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (admin, is_read, uri) =
            (self.clone(), [Method::GET, Method::HEAD].contains(request.method()), request.uri().clone());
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
        let query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let path = query.filter(|(name, _)| name == "path").last().map_or("/".into(), |(_, path)| path);
        let browser = &self.0.browser;
        match uri.path() {
            "/" => file("text/html; charset=utf-8", include_str!("page/page.html")),
            "/page.css" => file("text/css; charset=utf-8", include_str!("page/page.css")),
            "/page.js" => file("text/javascript; charset=utf-8", SCRIPT),
            "/metrics" => metrics_response(self.metrics().await),
            "/health/live" => match self.health().await {
                Health::Silent => health(Health::Silent),
                // Also without a quorum: a restart would not help.
                _ => respond(StatusCode::OK, TEXT, "live\n"),
            },
            "/health/ready" => health(self.health().await),
            "/api/overview" | "/api/facts" | "/api/tree" | "/api/largest" | "/api/contenders"
            | "/api/work"
                if self.is_starting() =>
            {
                failure(StatusCode::SERVICE_UNAVAILABLE, "the server waits for the other replicas")
            }
            "/api/overview" => json_response(self.facts(Detail::Counts).await.map(|facts| {
                api::overview(&facts, &self.history().samples(), &facts.mode(false), &BTreeMap::new())
            })),
            "/api/facts" => json_response(
                self.facts(Detail::PublicLists).await.map(|facts| api::lists(&facts.inspection)),
            ),
            "/api/work" => {
                browsed(async { work::page::collect(&self.server()?.0, &self.0.answers).await }.await)
            }
            "/api/tree" => browsed(async { browser.node(&self.server()?.0, &path).await }.await),
            "/api/largest" => browsed(async { browser.largest(&self.server()?.0, &path).await }.await),
            "/api/contenders" => browsed(async { browser.contenders(&self.server()?.0, &path).await }.await),
            _ => respond(StatusCode::NOT_FOUND, TEXT, ""),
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
    match result {
        Ok(answer) => json_response(Ok(answer)),
        Err(BrowseError::Refused(code)) => {
            let status = match code {
                ErrorCode::NoNode => StatusCode::NOT_FOUND,
                ErrorCode::NoAuth => StatusCode::FORBIDDEN,
                _ => StatusCode::BAD_REQUEST,
            };
            failure(status, &code.to_string())
        }
        Err(BrowseError::Unavailable(error)) => failure(StatusCode::SERVICE_UNAVAILABLE, &error),
    }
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

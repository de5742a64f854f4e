//! The paths of both ports, and the checks that apply to every request.

use super::response::json_response;
use super::{App, commands, console};
use crate::admin::prometheus as exposition;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, Uri, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::output::Mode;
use oxkeeper_types::release::COMPATIBLE_WITH;
use serde_json::json;

/// For the URI, and for all headers together. Jetty has the same limit.
const HEAD_BYTES_MAX: usize = 8192;

/// HAProxy's health checks use OPTIONS by default.
pub(super) fn admin(app: &Arc<App>) -> Router {
    let router = Router::new()
        .route("/livez", get(liveness).options(liveness))
        .route("/readyz", get(readiness).options(readiness))
        .route("/version", get(version).options(version))
        .merge(console::routes(app))
        // `admin.commandURL` is arbitrary text, so it cannot be a route pattern.
        .fallback(command);
    with_common_routes(router, app)
}

pub(super) fn prometheus(app: &Arc<App>) -> Router {
    with_common_routes(
        Router::new().fallback(async || text(StatusCode::NOT_FOUND, "unknown path; use /metrics")),
        app,
    )
}

fn with_common_routes(router: Router<Arc<App>>, app: &Arc<App>) -> Router {
    router
        .route(
            "/metrics",
            get(metrics).options(async || [(header::ALLOW, "GET, HEAD, OPTIONS")]),
        )
        .method_not_allowed_fallback(async || {
            text(StatusCode::METHOD_NOT_ALLOWED, "this path requires GET")
        })
        .layer(middleware::from_fn(check_request))
        .with_state(app.clone())
}

fn text(status: StatusCode, line: &str) -> Response {
    (status, format!("{line}\n")).into_response()
}

/// The decoded values of a query parameter.
pub(super) fn parameter<'a>(uri: &'a Uri, name: &'a str) -> impl Iterator<Item = String> + 'a {
    let pairs = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    pairs
        .filter(move |(key, _)| key == name)
        .map(|(_, value)| value.into_owned())
}

async fn check_request(request: Request, next: Next) -> Response {
    let header_bytes: usize = request
        .headers()
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len())
        .sum();

    if request
        .uri()
        .path_and_query()
        .is_some_and(|uri| uri.as_str().len() > HEAD_BYTES_MAX)
    {
        text(
            StatusCode::URI_TOO_LONG,
            &format!("the URI exceeds {HEAD_BYTES_MAX} bytes"),
        )
    } else if header_bytes > HEAD_BYTES_MAX {
        text(
            StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            &format!("the headers exceed {HEAD_BYTES_MAX} bytes"),
        )
    } else if request.method() == Method::TRACE {
        text(StatusCode::FORBIDDEN, "TRACE is disabled")
    } else {
        next.run(request).await
    }
}

async fn command(State(app): State<Arc<App>>, request: Request) -> Response {
    let base = app
        .options
        .admin
        .as_ref()
        .map_or("", |endpoint| &endpoint.path);
    let uri = request.uri().clone();
    match uri.path().strip_prefix(base) {
        // As in ZooKeeper, this runs no command.
        Some(rest)
            if request.method() == Method::OPTIONS
                && (rest.is_empty() || rest.starts_with('/')) =>
        {
            [(header::ALLOW, "GET, HEAD, POST, OPTIONS")].into_response()
        }
        Some("" | "/") => commands::index(base, request.method()),
        Some(rest) if rest.starts_with('/') => commands::run(&app, &rest[1..], request).await,
        _ if matches!(uri.path(), "/ui" | "/ui/") => text(
            StatusCode::NOT_FOUND,
            "the web console is off; set admin.console.enabled=true and restart",
        ),
        _ => text(
            StatusCode::NOT_FOUND,
            &format!("unknown path; use {base}/, /metrics, /livez, /readyz or /version"),
        ),
    }
}

async fn liveness() -> Response {
    text(StatusCode::OK, "ok")
}

async fn readiness(State(app): State<Arc<App>>) -> Response {
    let server = &app.backend.reporter.serving;
    let reason = match server.admission() {
        Ok(()) if server.role() == Mode::ReadOnly => {
            "this server has no quorum and is read-only".to_owned()
        }
        Ok(()) => return text(StatusCode::OK, "ok"),
        Err(reason) => reason.to_string(),
    };
    text(
        StatusCode::SERVICE_UNAVAILABLE,
        &format!("not ready: {reason}"),
    )
}

async fn version() -> Response {
    json_response(
        StatusCode::OK,
        &json!({ "oxkeeper": env!("CARGO_PKG_VERSION"), "zookeeper": COMPATIBLE_WITH }),
    )
}

async fn metrics(State(app): State<Arc<App>>, uri: Uri) -> Response {
    let names: Vec<String> = parameter(&uri, "name[]").collect();
    match app
        .on_worker(move |app| exposition::render(&app.backend.reporter, &app.backend.info, &names))
        .await
    {
        Some(body) => ([(header::CONTENT_TYPE, exposition::CONTENT_TYPE)], body).into_response(),
        None => text(
            StatusCode::SERVICE_UNAVAILABLE,
            "the server is shutting down or stalled",
        ),
    }
}

//! The web console under `/ui`: static files, and the JSON API that they poll. The API is private
//! to the console.
//!
//! A request passes `guard` (Host and Origin), then `login` (authentication), then the znodes'
//! ACLs.

mod acl;
mod assets;
mod delete;
mod ensemble;
mod export;
mod guard;
mod incident;
mod listing;
mod login;
mod members;
mod nodes;
mod scan;
mod search;
mod viewer;
mod walk;
mod write;

use super::App;
use super::response::Failure;
use super::routes::parameter;
use crate::shared::server_state::ServerState;
use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use oxkeeper_machine::sync::Arc;
use serde_json::{Value, json};
use std::str::FromStr;
use tokio::sync::Semaphore;
use tokio::time::timeout;

type Result<T = Value> = std::result::Result<T, Failure>;

struct Console {
    app: Arc<App>,
    options: oxkeeper_config::Console,
    logins: login::Logins,
    members: members::Queries,
    /// Leaves one worker to commands and scrapes.
    workers: Semaphore,
    writes: write::Writes,
}

pub(super) fn routes(app: &Arc<App>) -> Router<Arc<App>> {
    let Some(options) = app.options.console.clone() else {
        return Router::new();
    };

    let console = Arc::new(Console {
        app: app.clone(),
        options,
        logins: login::Logins::default(),
        members: members::Queries::default(),
        workers: Semaphore::new(super::WORKERS - 1),
        writes: write::Writes::default(),
    });

    let handler = any(move |request: Request| respond(console.clone(), request));
    Router::new()
        .route("/ui", handler.clone())
        .route("/ui/", handler.clone())
        .route("/ui/{*rest}", handler)
}

async fn respond(console: Arc<Console>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let mut response = match (
        guard::check_host(&console, &head.headers),
        head.uri.path().strip_prefix("/ui/api/"),
    ) {
        (Err(failure), _) => (failure.status, failure.reason).into_response(),
        (Ok(()), None) => assets::respond(&head),
        (Ok(()), Some(name)) => {
            let (status, value) = match api(&console, name, &head, body).await {
                Ok(value) => (StatusCode::OK, value),
                Err(failure) => (failure.status, json!({ "error": failure.reason })),
            };
            (
                status,
                [(header::CONTENT_TYPE, "application/json")],
                value.to_string(),
            )
                .into_response()
        }
    };

    guard::add_headers(response.headers_mut());
    response
}

async fn api(console: &Arc<Console>, name: &str, head: &Parts, body: Body) -> Result {
    guard::check_origin(&head.headers)?;

    let route = (head.method.as_str(), name);
    match route {
        ("POST", "login") => return login::log_in(console, head, body).await,
        ("DELETE", "login") => return Ok(login::log_out(console, head)),
        _ => {}
    }

    let viewer = login::identify(console, head)?;
    let query = Query(head.uri.clone());
    let read = match route {
        ("GET", "login") => {
            return Ok(json!({ "user": viewer.name, "writable": console.options.writable }));
        }
        ("GET", "ensemble") => return ensemble::status(console).await,
        (method, _) if name.starts_with("incident/") => {
            return incident::run(console, viewer, (method, &name["incident/".len()..]), query)
                .await;
        }
        ("PUT" | "POST" | "DELETE", "node") => {
            return write::run(console, viewer, &head.method, query, body).await;
        }
        ("GET", "node") => nodes::node,
        ("PUT", "acl") => return acl::set(console, viewer, query, body).await,
        ("DELETE", "subtree") => return delete::run(console, viewer, query).await,
        ("GET", "subtree") => delete::preview,
        ("GET", "export") => export::export,
        ("GET", "children") => listing::children,
        ("GET", "search") => search::search,
        ("GET", "top") => search::top,
        _ => {
            return Err(Failure::new(
                StatusCode::NOT_FOUND,
                "unknown console request; reload the page",
            ));
        }
    };

    console.on_worker(move |_| read(&viewer, &query)).await
}

impl Console {
    fn server(&self) -> &Arc<ServerState> {
        &self.app.backend.reporter.serving
    }

    async fn on_worker<T: Send + 'static>(
        &self,
        work: impl FnOnce(&App) -> T + Send + 'static,
    ) -> T {
        let _permit = self.workers.acquire().await;
        self.app.on_worker(work).await
    }

    async fn read_body(&self, body: Body, bytes_max: usize) -> Result<Bytes> {
        let too_large = || {
            Failure::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                format!("the data exceeds {bytes_max} bytes"),
            )
        };
        if body.size_hint().lower() > bytes_max as u64 {
            return Err(too_large());
        }

        match timeout(
            self.app.options.idle_timeout,
            axum::body::to_bytes(body, bytes_max),
        )
        .await
        {
            // After any other error the client is gone.
            Ok(read) => read.map_err(|_| too_large()),
            Err(_) => Err(Failure::new(
                StatusCode::REQUEST_TIMEOUT,
                "the body did not arrive within admin.idleTimeout",
            )),
        }
    }
}

/// The query parameters of a request.
struct Query(Uri);

impl Query {
    /// Empty if the parameter is missing.
    fn text(&self, name: &str) -> String {
        parameter(&self.0, name).next().unwrap_or_default()
    }

    fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        let parse = |text: String| {
            text.parse()
                .map_err(|_| bad_request(format!("{name} must be a whole number")))
        };
        parameter(&self.0, name).next().map(parse).transpose()
    }

    fn path(&self) -> Result<String> {
        let path = self.text("path");
        oxkeeper_types::path::validate(&path, false).map_err(bad_request)?;
        Ok(path)
    }
}

fn bad_request(reason: impl ToString) -> Failure {
    Failure::new(StatusCode::BAD_REQUEST, reason)
}

fn forbidden(reason: impl ToString) -> Failure {
    Failure::new(StatusCode::FORBIDDEN, reason)
}

fn unavailable(reason: impl ToString) -> Failure {
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, reason)
}

//! `POST log_level?level=debug`: changes this server's log level until its next start.

use crate::http::auth::Guarded;
use crate::http::connection::Caller;
use crate::http::response::{Failure, success};
use crate::http::routes::parameter;
use crate::http::{App, auth};
use crate::observability::audit_log::AdminOperation;
use crate::observability::log_level;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use oxkeeper_machine::sync::Arc;
use serde_json::json;

const EXPECTED: &str = "expected one level, as in log_level?level=debug, or per-module levels such \
                        as info,oxkeeper_server::peer=debug";

pub(super) async fn run(app: &Arc<App>, request: Request) -> Result<Response, Failure> {
    let (request, _) = request.into_parts();
    let command = Guarded {
        name: "logLevel",
        enabled: true,
    };
    // A server that finds no leader is the likeliest to need it.
    let access = auth::authorise_without_leader(app, &request, &command).await;

    let result = access.result.clone().and_then(|()| change(&request));
    let level = result.as_ref().ok().cloned();
    access.audit(app, AdminOperation::LogLevel { level }, result.is_ok());

    Ok(success("log_level", json!({ "level": result? })))
}

/// Returns the new level.
fn change(request: &Parts) -> Result<String, Failure> {
    let handler = log_level::handler().ok_or_else(|| {
        Failure::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "the program that embeds this server controls its log",
        )
    })?;

    let mut levels: Vec<_> = parameter(&request.uri, "level").collect();
    let level = levels
        .pop()
        .filter(|level| levels.is_empty() && !level.trim().is_empty());
    let level = level.ok_or_else(|| Failure::new(StatusCode::BAD_REQUEST, EXPECTED))?;

    handler(&level, Caller::of(request).address)
        .map_err(|error| Failure::new(StatusCode::BAD_REQUEST, format!("{error}; {EXPECTED}")))?;
    Ok(level)
}

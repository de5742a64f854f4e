//! The incident commands, for the console's pages.

use super::viewer::Viewer;
use super::{Console, Query, Result, forbidden};
use crate::admin::incident::is_change;
use crate::http::commands::incident;
use crate::http::response::Failure;
use axum::http::StatusCode;

pub(super) async fn run(
    console: &Console,
    viewer: Viewer,
    (method, name): (&str, &str),
    query: Query,
) -> Result {
    match (method, is_change(name)) {
        ("POST", true) if !console.options.writable => Err(forbidden(
            "the console is read-only; set admin.console.writable=true to allow changes",
        )),
        ("POST", true) | ("GET", false) => {
            incident::call(
                &console.app,
                &viewer.ids,
                name,
                query.0.query().unwrap_or_default(),
            )
            .await
        }
        _ => Err(Failure::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "kill_session and limit require POST, and the other commands GET",
        )),
    }
}

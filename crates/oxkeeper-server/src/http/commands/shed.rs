//! `shed_connections`: closes a share of the client connections, so that their sessions move to
//! other servers.

use crate::http::auth::Guarded;
use crate::http::connection::Caller;
use crate::http::response::{Failure, success};
use crate::http::{App, auth};
use crate::observability::audit_log::AdminOperation;
use crate::util::lock::lock;
use crate::util::random;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use oxkeeper_machine::sync::Arc;
use oxkeeper_types::internal::Rng;
use serde_json::{Value, json};
use tokio::time::timeout;

const BODY_BYTES_MAX: usize = 4096;

pub(super) async fn run(app: &Arc<App>, request: Request) -> Result<Response, Failure> {
    let (request, body) = request.into_parts();
    let access = auth::authorise(
        app,
        &request,
        &Guarded {
            name: "shed",
            enabled: app.options.shed_enabled,
        },
    )
    .await;
    let audit = |percentage: Option<u64>| {
        access.audit(
            app,
            AdminOperation::ShedConnections { percentage },
            percentage.is_some(),
        );
    };
    access.result.clone().inspect_err(|_| audit(None))?;

    let body = timeout(app.options.idle_timeout, to_bytes(body, BODY_BYTES_MAX)).await;
    let percentage = body.ok().and_then(|body| percentage(&body.ok()?));
    // Before the work, which goes on even if the client disconnects.
    audit(percentage);
    let percentage = percentage.ok_or_else(|| {
        Failure::new(
            StatusCode::BAD_REQUEST,
            r#"the body must be {"percentage": N}, with N from 0 to 100"#,
        )
    })?;

    let count = app.on_worker(move |app| shed(app, percentage)).await;
    let address = Caller::of(&request).address;
    tracing::info!("Shed {count} connections ({percentage}%) at the request of {address}");
    Ok(success(
        "shed_connections",
        json!({ "connections_shed": count, "percentage_requested": percentage }),
    ))
}

fn percentage(body: &[u8]) -> Option<u64> {
    serde_json::from_slice::<Value>(body)
        .ok()?
        .get("percentage")?
        .as_u64()
        .filter(|percentage| *percentage <= 100)
}

/// Picks each connection independently, as ZooKeeper does.
fn shed(app: &App, percentage: u64) -> usize {
    let port = &app.backend.reporter.port;
    let mut rng = Rng(random::from_system());
    let chosen: Vec<_> = lock(&port.links)
        .values()
        .filter(|_| rng.fraction() < percentage as f64 / 100.0)
        .cloned()
        .collect();

    chosen.iter().for_each(|link| port.shed(link));
    chosen.len()
}

//! `POST move_leader?id=N`: transfers leadership to server N.

use crate::http::auth::Guarded;
use crate::http::connection::Caller;
use crate::http::response::{Failure, success};
use crate::http::routes::parameter;
use crate::http::{App, auth};
use crate::observability::audit_log::AdminOperation;
use crate::shared::transfer::Leadership;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::transfer::TransferError;
use oxkeeper_types::ServerId;
use serde_json::json;

pub(super) async fn run(app: &Arc<App>, request: Request) -> Result<Response, Failure> {
    let (request, _) = request.into_parts();
    let command = Guarded {
        name: "moveLeader",
        enabled: app.options.move_leader_enabled,
    };
    let access = auth::authorise(app, &request, &command).await;

    let ids: Vec<_> = parameter(&request.uri, "id")
        .map(|id| id.parse::<i64>())
        .collect();
    let [Ok(id)] = ids[..] else {
        access.audit(app, AdminOperation::MoveLeader { target: None }, false);
        access.result?;
        return Err(Failure::new(
            StatusCode::BAD_REQUEST,
            "id must be one server ID, as in move_leader?id=2",
        ));
    };

    let authorised = access.result.clone();
    let record = move |app: &App, result: Result<(), TransferError>| {
        app.backend
            .reporter
            .metrics
            .quorum
            .transfers
            .count_request(result);
        access.audit(
            app,
            AdminOperation::MoveLeader {
                target: Some(ServerId(id)),
            },
            result.is_ok(),
        );
    };
    authorised.inspect_err(|_| record(app, Err(TransferError::NotAuthorised)))?;

    tracing::info!(
        "leader transfer to server {id} requested by {}",
        Caller::of(&request).address
    );
    let transfer = move |app: &App| {
        let result = Leadership(app.backend.reporter.core.clone()).move_to(ServerId(id));
        record(app, result);
        result
    };
    match app.on_worker(transfer).await {
        Ok(()) => Ok(success("move_leader", json!({ "leader_id": id }))),
        Err(error) => Err(Failure::new(
            status(error),
            format!("cannot move the leader to server {id}: {error}"),
        )),
    }
}

fn status(error: TransferError) -> StatusCode {
    use TransferError::{Interrupted, NoLeader, Observer, Standalone, UnknownServer, ZeroWeight};
    match error {
        UnknownServer | Observer | ZeroWeight | Standalone => StatusCode::BAD_REQUEST,
        Interrupted | NoLeader => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::CONFLICT,
    }
}

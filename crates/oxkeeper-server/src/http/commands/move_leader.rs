//! `POST move_leader?id=N`: transfers leadership to server N.

use crate::http::connection::Caller;
use crate::http::response::{Failure, success};
use crate::http::routes::parameter;
use crate::http::{App, auth};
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
    let transfer = move |app: &App| {
        let caller = request.extensions.get::<Caller>().expect("the connection attaches it");
        auth::authorise(app, caller, &request.headers)?;
        let ids: Vec<_> = parameter(&request.uri, "id").map(|id| id.parse::<i64>()).collect();
        let [Ok(id)] = ids[..] else {
            return Err(Failure::new(StatusCode::BAD_REQUEST, "id must be one server ID, as in move_leader?id=2"));
        };
        tracing::info!("leader transfer to server {id} requested by {}", caller.address);
        match Leadership(app.backend.reporter.core.clone()).move_to(ServerId(id)) {
            Ok(()) => Ok(success("move_leader", json!({ "leader_id": id }))),
            Err(error) => Err(Failure::new(status(error), format!("cannot move the leader to server {id}: {error}"))),
        }
    };
    app.on_worker(transfer).await
}

fn status(error: TransferError) -> StatusCode {
    use TransferError::{Interrupted, NoLeader, Observer, Standalone, UnknownServer, ZeroWeight};
    match error {
        UnknownServer | Observer | ZeroWeight | Standalone => StatusCode::BAD_REQUEST,
        Interrupted | NoLeader => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::CONFLICT,
    }
}

//! `POST move_leader?id=N`: transfers leadership to server N.

use crate::http::connection::Caller;
use crate::http::response::{Failure, success};
use crate::http::routes::parameter;
use crate::http::{App, auth};
use crate::observability::audit_log::MoveLeader;
use crate::shared::transfer::Leadership;
use crate::util::clock::Clock;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::auth::{add_id, ip_id};
use oxkeeper_replica::transfer::TransferError;
use oxkeeper_types::{Id, ServerId};
use serde_json::json;

pub(super) async fn run(app: &Arc<App>, request: Request) -> Result<Response, Failure> {
    let (request, _) = request.into_parts();
    let transfer = move |app: &App| {
        let caller = request.extensions.get::<Caller>().expect("the connection attaches it");
        let mut identities = vec![ip_id(caller.address)];
        let authorised = auth::authenticate(app, caller, &request.headers).and_then(|ids| {
            ids.iter().for_each(|id| add_id(&mut identities, id.clone()));
            auth::require_admin(app, &ids)
        });
        let ids: Vec<_> = parameter(&request.uri, "id").map(|id| id.parse::<i64>()).collect();
        let [Ok(id)] = ids[..] else {
            authorised?;
            return Err(Failure::new(StatusCode::BAD_REQUEST, "id must be one server ID, as in move_leader?id=2"));
        };
        let record = |result| record(app, &identities, ServerId(id), result);
        authorised.inspect_err(|_| record(Err(TransferError::NotAuthorised)))?;
        tracing::info!("leader transfer to server {id} requested by {}", caller.address);
        let result = Leadership(app.backend.reporter.core.clone()).move_to(ServerId(id));
        record(result);
        match result {
            Ok(()) => Ok(success("move_leader", json!({ "leader_id": id }))),
            Err(error) => Err(Failure::new(status(error), format!("cannot move the leader to server {id}: {error}"))),
        }
    };
    app.on_worker(transfer).await
}

fn record(app: &App, identities: &[Id], target: ServerId, result: Result<(), TransferError>) {
    app.backend.reporter.metrics.quorum.transfers.count_request(result);
    if let Some(audit) = &app.backend.audit {
        let request = MoveLeader { session: None, auth: identities.into(), target, succeeded: result.is_ok() };
        audit.move_leader(Clock::wall(), request);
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

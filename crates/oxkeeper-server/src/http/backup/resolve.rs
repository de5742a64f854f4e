//! `POST resolve?keep=ZXID` and `resolve?discard=true`: stores the decision and restarts, which
//! applies it.

use super::restore::RESPONSE_TIMEOUT;
use crate::http::connection::Caller;
use crate::http::response::{Failure, success};
use crate::http::routes::parameter;
use crate::http::{App, Backend, auth, blocking};
use crate::observability::audit_log::AdminOperation;
use crate::persistence::resolve;
use crate::util::clock::Clock;
use axum::extract::Request;
use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use oxkeeper_machine::sync::Arc;
use oxkeeper_storage::recovery::resolve::{Decision, Request as StoredRequest};
use oxkeeper_types::Zxid;
use serde_json::json;
use tokio::time::timeout;

pub(in crate::http) async fn resolve(
    app: &Arc<App>,
    request: Request,
) -> Result<Response, Failure> {
    let (request, _) = request.into_parts();
    let access = auth::authorise_without_leader(app, &request, &app.backups.restore.command).await;
    let app = app.clone();
    let caller = Caller::of(&request).clone();
    let decision = decision(&request.uri);

    // In a task of its own: once the request is stored, the restart must follow even if the client
    // has gone.
    let task = tokio::spawn(async move {
        let result = async {
            access.result.clone()?;
            let usage =
                "expected either keep=ZXID, as in resolve?keep=0x100000003, or discard=true";
            run(
                &app,
                decision.ok_or_else(|| Failure::new(StatusCode::BAD_REQUEST, usage))?,
                caller,
            )
            .await
        };
        let result = result.await;
        access.audit(&app, AdminOperation::Resolve { decision }, result.is_ok());
        result
    });
    task.await.map_err(Failure::internal)??;

    Ok((
        [(header::CONNECTION, "close")],
        success("resolve", json!({})),
    )
        .into_response())
}

fn decision(uri: &Uri) -> Option<Decision> {
    let [keep, discard] = ["keep", "discard"].map(|name| parameter(uri, name).collect::<Vec<_>>());
    match (&keep[..], &discard[..]) {
        ([zxid], []) => {
            let number = zxid
                .strip_prefix("0x")
                .map_or_else(|| zxid.parse(), |hex| i64::from_str_radix(hex, 16));
            number
                .ok()
                .filter(|number| *number >= 0)
                .map(|number| Decision::Keep(Zxid(number)))
        }
        ([], [flag]) if flag == "true" => Some(Decision::Discard),
        _ => None,
    }
}

async fn run(app: &Arc<App>, decision: Decision, caller: Caller) -> Result<(), Failure> {
    let busy = |_| {
        Failure::new(
            StatusCode::TOO_MANY_REQUESTS,
            "a snapshot, restore or resolve is in progress",
        )
    };
    let permit = app
        .backups
        .permit
        .clone()
        .try_acquire_owned()
        .map_err(busy)?;
    tracing::info!("`resolve {decision}` requested by {}", caller.address);

    let Backend {
        reporter,
        storage,
        incidents,
        ..
    } = app.backend.clone();
    let core = reporter.core.clone();
    let submit = move || {
        let admit =
            || resolve::admit(decision, &reporter.serving, &reporter.core).map_err(conflict);
        admit()?;
        decision
            .validate(
                storage.disk.clone(),
                &storage.files.dirs,
                &storage.files.recover,
            )
            .map_err(conflict)?;

        if matches!(decision, Decision::Keep(_))
            && let Some(peer) = incidents.serving_peer()
        {
            return Err(conflict(format!(
                "server {} is serving with a quorum, which would lose the writes that this server \
                 does not have. Nothing was changed. If this server does not join it, use \
                 discard=true",
                peer.0
            )));
        }

        // The check can take long enough for an election.
        admit()?;
        StoredRequest::new(decision, Clock::wall(), false)
            .store(&*storage.disk, &storage.files.dirs)
            .map_err(conflict)
    };

    blocking(submit).await?;

    tokio::spawn(async move {
        let _permit = permit;
        let _ = timeout(RESPONSE_TIMEOUT, caller.activity.finished.notified()).await;
        resolve::restart(decision, &core);
    });
    Ok(())
}

fn conflict(reason: impl ToString) -> Failure {
    Failure::new(StatusCode::CONFLICT, reason)
}

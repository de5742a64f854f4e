//! The incident commands over HTTP. The console calls them too.

use crate::admin::incident::{Error, ErrorKind, works_without_quorum};
use crate::http::App;
use crate::http::auth::{self, Guarded};
use crate::http::response::{Failure, success};
use crate::shared::incidents::Caller;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use oxkeeper_machine::sync::Arc;
use oxkeeper_types::Id;
use serde_json::Value;
use tokio::sync::oneshot;

pub(super) async fn run(
    app: &Arc<App>,
    name: &'static str,
    request: Request,
) -> Result<Response, Failure> {
    let (request, _) = request.into_parts();
    let command = Guarded {
        name,
        enabled: true,
    };
    let access = match works_without_quorum(name) {
        true => auth::authorise_without_leader(app, &request, &command).await,
        false => auth::authorise(app, &request, &command).await,
    };

    let query = request.uri.query().unwrap_or_default();
    if access.result.is_err() {
        app.backend.incidents.audit_refusal(
            &Caller {
                session: None,
                ids: access.ids[..].into(),
            },
            name,
            query,
        );
    }
    access.result?;

    let mut fields = call(app, &access.ids, name, query).await?;
    // If the client disconnects, the polling ends, and the scan is soon abandoned.
    while let Some(scan) = fields["scan"].as_str() {
        fields = call(app, &access.ids, name, &format!("scan={scan}")).await?;
    }
    Ok(success(name, fields))
}

/// Runs on a query thread, because a silent member would keep an HTTP worker for seconds.
pub(in crate::http) async fn call(
    app: &Arc<App>,
    ids: &[Id],
    name: &str,
    query: &str,
) -> Result<Value, Failure> {
    let request = Arc::new((
        Caller {
            session: None,
            ids: ids.into(),
        },
        name.to_owned(),
        query.to_owned(),
    ));
    let checked = request.clone();
    app.on_worker(move |app| {
        app.backend
            .incidents
            .check(&checked.0, &checked.1, &checked.2)
    })
    .await
    .map_err(failure)?;

    let service = app.backend.incidents.clone();
    let reporter = &app.backend.reporter;
    let (sender, result) = oneshot::channel();
    let work = move || drop(sender.send(service.run(&request.0, &request.1, &request.2)));
    reporter
        .core
        .incidents
        .http_queries
        .spawn(&reporter.core.supervisor, work);

    let busy = || {
        Error(
            ErrorKind::Unavailable,
            "too many incident queries are in progress on this server; try again".into(),
        )
    };
    result
        .await
        .unwrap_or_else(|_| Err(busy()))
        .map_err(failure)
}

fn failure(Error(kind, text): Error) -> Failure {
    let status = match kind {
        ErrorKind::Invalid => StatusCode::BAD_REQUEST,
        ErrorKind::Forbidden => StatusCode::FORBIDDEN,
        ErrorKind::NotFound => StatusCode::NOT_FOUND,
        ErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
    };
    Failure::new(status, text)
}

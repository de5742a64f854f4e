//! The incident commands over HTTP. The console calls them too.

use crate::admin::incident::{Error, ErrorKind};
use crate::http::App;
use crate::http::auth::{self, Guarded};
use crate::http::response::{Failure, success};
use crate::observability::audit_log::AdminOperation;
use crate::shared::incidents::Caller;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use oxkeeper_machine::sync::Arc;
use oxkeeper_types::Id;
use serde_json::Value;
use tokio::sync::oneshot;

pub(super) async fn run(app: &Arc<App>, name: &'static str, request: Request) -> Result<Response, Failure> {
    let (request, _) = request.into_parts();
    let access = auth::authorise(app, &request, &Guarded { name, enabled: true }).await;
    if access.result.is_err() && name == "kill_session" {
        access.audit(app, AdminOperation::KillSession { target: None }, false);
    }
    access.result?;
    let mut fields = call(app, &access.ids, name, request.uri.query().unwrap_or_default()).await?;
    // If the client disconnects, the polling ends, and with it the scan.
    while let Some(scan) = fields["scan"].as_str() {
        fields = call(app, &access.ids, name, &format!("scan={scan}")).await?;
    }
    Ok(success(name, fields))
}

/// Runs on a query thread, because a silent member would keep an HTTP worker for seconds.
pub(in crate::http) async fn call(app: &App, ids: &[Id], name: &str, query: &str) -> Result<Value, Failure> {
    let (service, caller) = (app.backend.incidents.clone(), Caller { session: None, ids: ids.into() });
    let (name, query, (sender, result)) = (name.to_owned(), query.to_owned(), oneshot::channel());
    let reporter = &app.backend.reporter;
    let work = move || drop(sender.send(service.run(&caller, &name, &query)));
    reporter.core.incidents.http_queries.spawn(&reporter.core.supervisor, work);
    let busy =
        || Error(ErrorKind::Unavailable, "too many incident queries are in progress on this server; try again".into());
    result.await.unwrap_or_else(|_| Err(busy())).map_err(|Error(kind, text)| {
        let status = match kind {
            ErrorKind::Invalid => StatusCode::BAD_REQUEST,
            ErrorKind::Forbidden => StatusCode::FORBIDDEN,
            ErrorKind::NotFound => StatusCode::NOT_FOUND,
            ErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        };
        Failure::new(status, text)
    })
}

//! Commands about clients: connections, sessions and watches.

use super::{Fields, server};
use crate::admin::four_letter::last_operation;
use crate::admin::report::Connection;
use crate::http::App;
use crate::http::response::Failure;
use axum::http::Uri;
use oxkeeper_replica::output::Mode;
use oxkeeper_types::SessionId;
use oxkeeper_types::address::socket_text;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(crate) fn connections(app: &App, _: &Uri) -> Fields {
    Ok(with_connections(app, json!({}), detailed))
}

pub(crate) fn stats(app: &App, uri: &Uri) -> Fields {
    Ok(with_connections(app, server::stats(app, uri)?, brief))
}

fn with_connections(app: &App, mut fields: Value, describe: fn(&Connection) -> Value) -> Value {
    let [plain, secure] = app.backend.reporter.connections_by_port(&app.backend.info);
    fields["connections"] = plain.iter().map(describe).collect();
    fields["secure_connections"] = secure.iter().map(describe).collect();
    fields
}

fn brief(connection: &Connection) -> Value {
    json!({
        "remote_socket_address": socket_text(connection.peer),
        "interest_ops": i32::from(connection.session != 0),
        "outstanding_requests": connection.outstanding,
        "packets_received": connection.received,
        "packets_sent": connection.sent,
    })
}

fn detailed(connection: &Connection) -> Value {
    let mut fields = brief(connection);
    fields["last_operation"] = last_operation(connection.last_op).into();
    for (name, number) in [
        ("session_id", connection.session),
        ("established", connection.established),
        ("session_timeout", connection.timeout_ms.into()),
        ("last_cxid", connection.last_xid),
        ("last_zxid", connection.last_zxid),
        ("last_response_time", connection.last_response),
        ("last_latency", connection.last_latency),
        ("min_latency", connection.latency_min),
        ("avg_latency", connection.latency_mean),
        ("max_latency", connection.latency_max),
    ] {
        fields[name] = number.into();
    }
    fields
}

pub(crate) fn reset(app: &App, _: &Uri) -> Fields {
    app.backend.reporter.reset_connections();
    Ok(json!({}))
}

pub(crate) fn dump(app: &App, _: &Uri) -> Fields {
    let sessions = app
        .backend
        .reporter
        .sessions()
        .ok_or_else(Failure::not_serving)?;

    let tracks_expiry = !matches!(sessions.core.mode, Mode::Follower | Mode::Observer);
    let mut buckets = BTreeMap::from_iter(sessions.core.expiry);
    for (deadline, local) in app.backend.reporter.local_sessions().into_iter().flatten() {
        buckets.entry(deadline).or_default().extend(local);
    }
    let buckets = buckets.iter().filter(|_| tracks_expiry);
    let expiry: Value = buckets
        .map(|(deadline, sessions)| (deadline.0.to_string(), ids(sessions)))
        .collect();

    let ephemerals: Value = sessions
        .ephemerals
        .into_iter()
        .map(|(id, paths)| (id.0.to_string(), paths))
        .collect();
    Ok(json!({ "expiry_time_to_session_ids": expiry, "session_id_to_ephemeral_paths": ephemerals }))
}

pub(crate) fn watches(app: &App, _: &Uri) -> Fields {
    let reporter = &app.backend.reporter;
    let all: Value = reporter
        .watches_by_session()
        .into_iter()
        .map(|(id, paths)| (id.0.to_string(), paths))
        .collect();
    Ok(Value::from_iter([("session_id_to_watched_paths", all)]))
}

pub(crate) fn watches_by_path(app: &App, _: &Uri) -> Fields {
    let reporter = &app.backend.reporter;
    let all: Value = reporter
        .watches_by_path()
        .into_iter()
        .map(|(path, sessions)| (path, ids(&sessions)))
        .collect();
    Ok(Value::from_iter([("path_to_session_ids", all)]))
}

pub(crate) fn watch_summary(app: &App, _: &Uri) -> Fields {
    let all = app.backend.reporter.watches().summary();
    Ok(json!({
        "num_connections": all.connections,
        "num_paths": all.paths,
        "num_total_watches": all.watches,
    }))
}

fn ids(sessions: &[SessionId]) -> Value {
    sessions.iter().map(|session| session.0).collect()
}

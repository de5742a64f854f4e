//! The table of AdminServer commands, with the names and aliases of ZooKeeper 3.9.6, and their
//! dispatch.

mod clients;
mod ensemble;
pub(super) mod incident;
mod log_level;
mod move_leader;
mod server;
mod shed;

use super::response::{Failure, success};
use super::{App, backup};
use Action::{
    Always, Incident, IncidentChange, LogLevel, MoveLeader, Resolve, Restore, Serving, Shed,
    Snapshot,
};
use axum::extract::Request;
use axum::http::{Method, StatusCode, Uri, header};
use axum::response::{Html, IntoResponse, Response};
use oxkeeper_machine::sync::Arc;
use oxkeeper_replica::output::Mode;
use serde_json::{Value, json};

/// The fields of a response, as a JSON object.
type Fields = Result<Value, Failure>;

#[derive(Clone, Copy)]
enum Action {
    /// Also works during an election.
    Always(fn(&App, &Uri) -> Fields),
    Serving(fn(&App, &Uri) -> Fields),
    Shed,
    Snapshot,
    Restore,
    Resolve,
    LogLevel,
    MoveLeader,
    Incident,
    IncidentChange,
}

/// Sorted by the primary name, which comes first.
const COMMANDS: &[(&[&str], Action)] = &[
    (&["changes"], Incident),
    (
        &["configuration", "conf", "config"],
        Serving(server::configuration),
    ),
    (&["connection_stat_reset", "crst"], Serving(clients::reset)),
    (&["connections", "cons"], Serving(clients::connections)),
    (&["dirs"], Serving(server::dirs)),
    (&["dump"], Serving(clients::dump)),
    (&["environment", "env", "envi"], Always(server::environment)),
    (&["events"], Incident),
    (&["get_trace_mask", "gtmk"], Always(server::get_trace_mask)),
    (&["hash"], Serving(server::hash)),
    (
        &["initial_configuration", "icfg"],
        Serving(server::initial_configuration),
    ),
    (&["is_read_only", "isro"], Serving(server::is_read_only)),
    (&["kill_session", "kill-session"], IncidentChange),
    (&["last_snapshot", "lsnp"], Serving(server::last_snapshot)),
    (&["leader", "lead"], Serving(ensemble::leader)),
    (&["limit"], IncidentChange),
    (&["limits"], Incident),
    (&["log_level"], LogLevel),
    (&["monitor", "mntr"], Always(server::monitor)),
    (&["move_leader", "move-leader"], MoveLeader),
    (
        &["observer_connection_stat_reset", "orst"],
        Serving(ensemble::reset_observers),
    ),
    (&["observers", "obsr"], Serving(ensemble::observers)),
    (&["owner"], Incident),
    (&["resolve"], Resolve),
    (&["restore", "rest"], Restore),
    (&["ruok"], Serving(|_, _| Ok(json!({})))),
    (&["server_stats", "srvr"], Serving(server::stats)),
    (&["session"], Incident),
    (&["sessions"], Incident),
    (&["set_trace_mask", "stmk"], Always(server::set_trace_mask)),
    (&["shed_connections", "shed"], Shed),
    (&["snapshot", "snap"], Snapshot),
    (&["stat_reset", "srst"], Serving(server::reset)),
    (&["stats", "stat"], Serving(clients::stats)),
    (&["status"], Incident),
    (
        &["system_properties", "sysp"],
        Always(server::system_properties),
    ),
    (&["top_clients"], Incident),
    (&["top_paths"], Incident),
    (&["voting_view"], Serving(ensemble::voting_view)),
    (&["watch_summary", "wchs"], Serving(clients::watch_summary)),
    (&["watches", "wchc"], Serving(clients::watches)),
    (
        &["watches_by_path", "wchp"],
        Serving(clients::watches_by_path),
    ),
    (&["zabstate"], Always(ensemble::zab_state)),
];

/// A page with a link to each of ZooKeeper's commands.
pub(super) fn index(base: &str, method: &Method) -> Response {
    if !matches!(*method, Method::GET | Method::HEAD | Method::POST) {
        return wrong_method("", "GET");
    }

    let base = base.replace('&', "&amp;").replace('"', "&quot;");
    let listed = COMMANDS.iter().filter(|(_, action)| {
        !matches!(
            action,
            Resolve | LogLevel | MoveLeader | Shed | Incident | IncidentChange
        )
    });
    let links =
        listed.map(|(names, _)| format!("<a href=\"{base}/{0}\">{0}</a>\n<br/>\n", names[0]));
    Html(links.collect::<String>()).into_response()
}

pub(super) async fn run(app: &Arc<App>, name: &str, request: Request) -> Response {
    let Some(&(names, action)) = COMMANDS.iter().find(|(names, _)| names.contains(&name)) else {
        return Failure::in_body(format!("Unknown command: {name}")).response(name);
    };

    match (action, request.method()) {
        (Restore | Resolve | LogLevel | MoveLeader | Shed | IncidentChange, &Method::POST)
        | (Snapshot | Incident, &Method::GET)
        | (Always(_) | Serving(_), &Method::GET | &Method::HEAD) => {}
        (Restore | Resolve | LogLevel | MoveLeader | Shed | IncidentChange, _) => {
            return wrong_method(name, "POST");
        }
        _ => return wrong_method(name, "GET"),
    }

    let result = match action {
        // A leader with `leaderServes=no` admits no clients, but runs commands.
        Serving(_)
            if app.backend.reporter.mode() == Mode::Looking
                || app.backend.reporter.serving.is_stopping() =>
        {
            Err(Failure::not_serving())
        }
        Always(handler) | Serving(handler) => {
            let uri = request.uri().clone();
            let respond = move |app: &App| match handler(app, &uri) {
                Ok(fields) => success(names[0], fields),
                Err(failure) => failure.response(names[0]),
            };
            Ok(app.on_worker(respond).await)
        }
        LogLevel => log_level::run(app, request).await,
        MoveLeader => move_leader::run(app, request).await,
        Incident | IncidentChange => incident::run(app, names[0], request).await,
        Shed => shed::run(app, request).await,
        Snapshot => backup::snapshot(app, request).await,
        Resolve => backup::resolve(app, request).await,
        Restore => backup::restore(app, request).await,
    };
    result.unwrap_or_else(|failure| failure.response(name))
}

fn wrong_method(name: &str, allowed: &'static str) -> Response {
    let failure = Failure::new(
        StatusCode::METHOD_NOT_ALLOWED,
        format!("this command requires {allowed}"),
    );
    ([(header::ALLOW, allowed)], failure.response(name)).into_response()
}

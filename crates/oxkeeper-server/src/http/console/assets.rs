//! The files of the crate's `console` directory, embedded as they are written.

use axum::http::request::Parts;
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};

macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$(($name, include_str!(concat!("../../../console/", $name)))),*]
    };
}

const FILES: &[(&str, &str)] = embed![
    "acl.js",
    "activity.js",
    "api.js",
    "changes.js",
    "chart.js",
    "data.js",
    "diff.js",
    "dom.js",
    "editor.js",
    "ensemble.js",
    "events.js",
    "format.js",
    "health.js",
    "incident.js",
    "index.html",
    "limits.js",
    "login.js",
    "logo.svg",
    "main.js",
    "node.js",
    "router.js",
    "search.js",
    "rankings.js",
    "sessions.js",
    "style.css",
    "subtree.js",
    "tree.js",
    "widgets.js",
];

/// Any path outside `/ui/assets/` gets the page, whose script does the routing.
pub(super) fn respond(head: &Parts) -> Response {
    if !matches!(head.method, Method::GET | Method::HEAD) {
        return (
            StatusCode::METHOD_NOT_ALLOWED,
            [(header::ALLOW, "GET")],
            "this path requires GET\n",
        )
            .into_response();
    }

    let wanted = head
        .uri
        .path()
        .strip_prefix("/ui/assets/")
        .unwrap_or("index.html");
    let Some(&(name, text)) = FILES.iter().find(|(name, _)| *name == wanted) else {
        return (StatusCode::NOT_FOUND, "unknown file\n").into_response();
    };

    let content_type = match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    ([(header::CONTENT_TYPE, content_type)], text).into_response()
}

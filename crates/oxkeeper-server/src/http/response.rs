//! JSON responses in ZooKeeper's envelope and layout. Probes search them for texts such as
//! `"error" : null`.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

/// A command that failed.
#[derive(Clone, Debug)]
pub(super) struct Failure {
    pub status: StatusCode,
    pub reason: String,
}

impl Failure {
    pub(crate) fn new(status: StatusCode, reason: impl ToString) -> Failure {
        Failure {
            status,
            reason: reason.to_string(),
        }
    }

    /// ZooKeeper reports most errors in the body only, with status 200.
    pub(crate) fn in_body(reason: impl ToString) -> Failure {
        Failure::new(StatusCode::OK, reason)
    }

    pub(crate) fn not_serving() -> Failure {
        Failure::in_body("This ZooKeeper instance is not currently serving requests")
    }

    pub(crate) fn internal(reason: impl ToString) -> Failure {
        Failure::new(StatusCode::INTERNAL_SERVER_ERROR, reason)
    }

    pub(crate) fn response(self, command: &str) -> Response {
        json_response(
            self.status,
            &json!({ "command": command, "error": self.reason }),
        )
    }
}

/// `fields` must be an object.
pub(super) fn success(command: &str, mut fields: Value) -> Response {
    fields["command"] = command.into();
    fields["error"] = Value::Null;
    json_response(StatusCode::OK, &fields)
}

pub(super) fn json_response(status: StatusCode, value: &Value) -> Response {
    let mut text = String::new();
    write_json(value, 0, &mut text);
    (status, [(header::CONTENT_TYPE, "application/json")], text).into_response()
}

/// The layout of Jackson's default pretty printer.
fn write_json(value: &Value, depth: usize, out: &mut String) {
    match value {
        Value::Object(fields) if fields.is_empty() => out.push_str("{ }"),
        Value::Object(fields) => {
            let indent = "  ".repeat(depth);
            for (index, (key, field)) in fields.iter().enumerate() {
                out.extend([
                    if index == 0 { "{\n  " } else { ",\n  " },
                    &indent,
                    &json!(key).to_string(),
                    " : ",
                ]);
                write_json(field, depth + 1, out);
            }
            out.extend(["\n", &indent, "}"]);
        }
        Value::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                out.push_str(if index == 0 { " " } else { ", " });
                write_json(item, depth, out);
            }
            out.push_str(" ]");
        }
        scalar => out.push_str(&scalar.to_string()),
    }
}

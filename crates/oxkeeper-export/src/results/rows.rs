//! The rows of each command. Session IDs and zxids are hexadecimal strings.

use super::Field;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A row of `sessions`, `session` or `kill-session`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SessionRow {
    pub session: Field<String>,
    /// Null unless the client is connected.
    pub server: Field<i64>,
    pub address: Field<String>,
    pub identity: Field<String>,
    pub connected_ms: Field<i64>,
    pub timeout_ms: Field<i64>,
    pub ephemerals: Field<u64>,
    pub watches: Field<u64>,
    pub received: Field<u64>,
    pub sent: Field<u64>,
    /// `sessions` omits both lists of paths.
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub ephemeral_paths: Field<Vec<String>>,
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub watched_paths: Field<Vec<String>>,
}

/// A row of `owner`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OwnerRow {
    /// `holder`, `waiting`, or `owner` if the server cannot tell.
    pub state: Field<String>,
    pub path: Field<String>,
    pub created_ms: Field<i64>,
    pub data: Field<String>,
    pub session: Field<String>,
    pub server: Field<i64>,
    pub address: Field<String>,
    pub identity: Field<String>,
}

/// A row of `limit` or `limits`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct LimitRow {
    pub kind: Field<String>,
    pub target: Field<String>,
    pub blocked: Field<bool>,
    /// Requests per second on each member. Null for a block.
    pub rate: Field<u32>,
    pub remaining_ms: Field<i64>,
    pub connections: Field<usize>,
    /// The operator who set the limit.
    pub by: Field<String>,
}

/// A row of `events`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EventRow {
    pub time_ms: Field<i64>,
    pub server: Field<i64>,
    pub kind: Field<String>,
    pub duration_ms: Field<i64>,
    pub text: Field<String>,
}

/// A row of `status`. It omits what the member did not report.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StatusRow {
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub server: Field<i64>,
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub mode: Field<String>,
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub zxid: Field<String>,
    /// Why the member is not serving, worded to follow its name.
    pub problem: Field<String>,
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub history: Field<String>,
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub warning: Field<String>,
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub enforce_quota: Field<bool>,
}

impl StatusRow {
    /// Sets `server` in an encoded row, and keeps any fields that a newer member has added.
    pub fn with_server(mut row: Value, server: i64) -> Value {
        row["server"] = server.into();
        row
    }
}

/// The columns that `top clients` and `top paths` share.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RequestRates {
    pub reads_per_second: Field<f64>,
    pub writes_per_second: Field<f64>,
    pub bytes_per_second: Field<u64>,
    pub server_ms_per_second: Field<f64>,
    pub estimated: Field<bool>,
}

/// A row of `top clients`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientRow {
    pub session: Field<String>,
    pub address: Field<String>,
    pub identity: Field<String>,
    pub servers: Field<Vec<i64>>,
    pub top_path: Field<String>,
    /// `top_path`, or its nearest ancestor that exists.
    pub node: Field<String>,
    #[serde(flatten)]
    pub rates: RequestRates,
}

/// A row of `top paths`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PathRow {
    pub path: Field<String>,
    pub top_client: Field<String>,
    /// `path`, or its nearest ancestor that exists.
    pub node: Field<String>,
    pub nodes: Field<i64>,
    pub data_bytes: Field<i64>,
    pub nodes_growth: Field<i64>,
    pub bytes_growth: Field<i64>,
    #[serde(flatten)]
    pub rates: RequestRates,
}

/// A row of `changes`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ChangeRow {
    pub time_ms: Field<i64>,
    pub zxid: Field<String>,
    pub operation: Field<String>,
    pub path: Field<String>,
    pub session: Field<String>,
    pub address: Field<String>,
    pub identity: Field<String>,
    pub old: Field<NodeValue>,
    pub new: Field<NodeValue>,
    /// The shell command that reverts the change.
    pub undo: Field<String>,
}

/// A node's ACL, or the start of its data as either `text` or `base64`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeValue {
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub acl: Field<Vec<String>>,
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub text: Field<String>,
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub base64: Field<String>,
    /// The full length of the data.
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub bytes: Field<usize>,
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub truncated: Field<bool>,
}

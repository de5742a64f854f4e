//! The fields of a result other than its rows.

use super::Field;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What every successful result ends with.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Remarks {
    pub notes: Field<Vec<Field<String>>>,
    /// The rows are incomplete, and a note gives the reason.
    pub partial: Field<bool>,
}

impl Remarks {
    pub fn new(notes: Vec<String>, is_partial: bool) -> Remarks {
        Remarks {
            notes: Field::Known(notes.into_iter().map(Field::Known).collect()),
            partial: is_partial.into(),
        }
    }

    /// Adds the remarks to an encoded result, replacing any that it has.
    pub fn attach(self, mut result: Value) -> Value {
        result["notes"] = super::encode(self.notes);
        result["partial"] = super::encode(self.partial);
        result
    }
}

/// The whole result of a command that failed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Rejection {
    pub error: Field<String>,
}

/// The page that `sessions` returned.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SessionsSummary {
    pub total: Field<usize>,
    pub offset: Field<usize>,
}

/// The periods that `top clients` and `top paths` cover.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TrafficSummary {
    pub window_seconds: Field<f64>,
    /// Only `top paths` has it.
    #[serde(skip_serializing_if = "Field::is_absent")]
    pub growth_seconds: Field<u64>,
}

/// The summary of `changes`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ChangesSummary {
    /// The oldest transaction that could have been reported.
    pub from_zxid: Field<String>,
    pub from_ms: Field<i64>,
    /// The shell command that reverts a session's whole series of deletes.
    pub undo_siblings: Field<String>,
}

/// The result of `export_before`, which has no rows.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ExportSummary {
    /// A document in the format of `export -R`.
    pub export: Field<String>,
}

impl ExportSummary {
    /// Moves the document into a result. Serialising it would copy up to tens of megabytes.
    pub fn encode_result(document: String) -> Value {
        let mut result = super::encode_empty(());
        result["export"] = document.into();
        result
    }
}

/// The interim result of a log scan that is still running.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PendingScan {
    /// The ID with which to poll it.
    pub scan: Field<String>,
    pub progress: Field<ScanProgress>,
}

/// How much of the logs a scan has read.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ScanProgress {
    pub transactions: Field<u64>,
    pub bytes: Field<u64>,
    pub total_bytes: Field<u64>,
}

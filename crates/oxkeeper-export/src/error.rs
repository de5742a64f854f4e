//! The errors of the parsers.

use crate::json::FORMAT;
use jiff::Timestamp;
use oxkeeper_types::path::PathError;
use std::io;

const TIME_FORMATS: &str = "expected a zxid such as 0x100000a2f, or a time such as \
                            2026-03-01T09:30:00Z, '2026-03-01 10:30 +0100' or '5m ago'. \
                            Timestamps from the logs, txnlog and date work too";

/// Why a text does not name one point in time.
#[derive(Debug, thiserror::Error)]
pub enum TimeError {
    #[error("{TIME_FORMATS}")]
    UnknownFormat,
    #[error("{expected}")]
    InvalidDuration { expected: &'static str },
    #[error(transparent)]
    OutOfRange(jiff::Error),
    #[error("the clocks changed at this local time; write it with its UTC offset")]
    ClockChange,
    #[error("the time has no zone; write it with its UTC offset, such as '{text} UTC'")]
    MissingZone { text: String },
    #[error(
        "the time zone {zone} is unknown or ambiguous; use a UTC offset such as +0100, or set TZ"
    )]
    UnknownZone { zone: String },
}

/// Why a text is not the start of a period.
#[derive(Debug, thiserror::Error)]
pub enum SinceError {
    #[error("{TIME_FORMATS}, and so do 2h, today, 14:25 and '14:25 UTC'")]
    UnknownFormat,
    #[error("zone: expected a UTC offset such as +01:00")]
    InvalidOffset,
    #[error("that is in the future; the time now is {now:.0}")]
    Future { now: Timestamp },
    #[error(transparent)]
    Time(TimeError),
}

impl From<TimeError> for SinceError {
    fn from(error: TimeError) -> SinceError {
        match error {
            TimeError::UnknownFormat => SinceError::UnknownFormat,
            error => SinceError::Time(error),
        }
    }
}

/// Why a file is not a valid subtree export.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error(transparent)]
    Encoding(io::Error),
    #[error("not a valid subtree export: {0}")]
    Json(serde_json::Error),
    #[error("unsupported format '{0}', expected '{FORMAT}'")]
    UnsupportedFormat(String),
    #[error("node {number} ('{path}'): {error}")]
    Node {
        number: usize,
        path: String,
        error: NodeError,
    },
    #[error("node '{0}' is listed twice")]
    DuplicateNode(String),
    #[error(
        "the sequence counter of '{path}' is {counter}, but must be at most {}",
        i32::MAX
    )]
    CounterTooLarge { path: String, counter: u32 },
}

/// Why one node of an export is invalid.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    #[error(transparent)]
    Path(PathError),
    #[error("invalid base64: {0}")]
    Base64(base64::DecodeError),
    #[error("expected either 'text' or 'base64'")]
    Data,
    #[error("expected either 'container' or a 'ttl_ms' above 0")]
    Kind,
    #[error("its 'acl' has no entry")]
    EmptyAcl,
    #[error("invalid ACL entry '{0}': expected scheme:id:permissions, such as world:anyone:cdrwa")]
    AclEntry(String),
}

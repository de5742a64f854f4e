//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::error::{ExportError, NodeError, SinceError, TimeError};
pub use crate::results::rows::{
    ChangeRow, ClientRow, EventRow, LimitRow, NodeValue, OwnerRow, PathRow, RequestRates,
    SessionRow, StatusRow,
};
pub use crate::results::summaries::{
    ChangesSummary, ExportSummary, PendingScan, Rejection, Remarks, ScanProgress, SessionsSummary,
    TrafficSummary,
};
pub use crate::results::{Field, QueryResult, decode, encode, encode_empty, encode_result};
pub use crate::timestamp::parse_timestamp;

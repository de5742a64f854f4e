//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::changes::export::export_before;
pub use crate::changes::history::find_changes;
pub use crate::error::ScanError;

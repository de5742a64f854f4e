//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::incident::member_rows;
pub use oxkeeper_export::internal::{Remarks, StatusRow, encode_empty};

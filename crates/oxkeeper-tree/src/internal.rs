//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::compaction::Compaction;
pub use crate::comparison::Comparison;
pub use crate::image::{ImageMark, encode_node};
pub use crate::load::may_lack_acls;
pub use crate::quota::is_valid_for_quotas;
pub use crate::segment::table::EncodedNames;
pub use crate::slice::bounds::{PathRange, SliceBounds};
pub use crate::slice::{DigestSum, Slice};
pub use crate::view::Names;

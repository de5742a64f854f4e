//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::ensemble::admission::{OPAQUE_DIRECTORY, STRAY_DIRECTORY};
pub use crate::interface::denial::Denial;
pub use crate::interface::footprint::{
    BATCH_DELIVERIES_MAX, Footprint, parts_weight, request_weight, txn_weight, weight,
};
pub use crate::interface::lease_io::{LeaseEffects, LeaseEvent, Permit, ServerLease, UNLIMITED};
pub use crate::read::limits::MultiReadLimits;
pub use crate::read::pipelined::{PipelinedRead, ReadEffects, Response, ServedRead};
pub use crate::service::snapshots::LARGE_TREE_BYTES;

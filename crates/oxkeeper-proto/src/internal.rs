//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

use crate::extension::capability::{self, Capabilities};

pub use crate::client::acl_size::decoded_acl_bytes;
pub use crate::extension::flow_control::{LagNotice, Permit, WritePause};
pub use crate::splice::{SharedBytes, Splices};
pub use crate::txn::node_write::{copied_bytes, is_node_write, multi_parts, write_time};

// These are defined with the released bits, so that no bit is assigned twice.
pub const COMMITS_IN_GRANTS: Capabilities = capability::COMMITS_IN_GRANTS;
pub const FLOW_CONTROL: Capabilities = capability::FLOW_CONTROL;
pub const LAG_NOTICES: Capabilities = capability::LAG_NOTICES;
pub const MARKED_WRITES: Capabilities = capability::MARKED_WRITES;
pub const SESSION_LEASES: Capabilities = capability::SESSION_LEASES;
pub const WRITE_PERMITS: Capabilities = capability::WRITE_PERMITS;

/// The messages of session leases.
pub mod lease {
    pub use crate::extension::lease::{
        Grant, HolderId, LONG_AGO, LeaseMessage, RANGE, READY, Report, decode_all, encode_all,
        is_report_packet,
    };
}

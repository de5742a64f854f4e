//! Incident queries between members, on the election port.

use oxkeeper_types::Zxid;

/// The impossible range that turns a [request for lost transactions](crate::election::write_lost)
/// into a query.
pub const RANGE: (Zxid, Zxid) = (Zxid::NONE, Zxid(-2));

/// Sent by a member that accepts the query.
pub const READY: [u8; 8] = *b"OXQUERY1";

/// Sent by a member that has too many queries in progress.
pub const BUSY: [u8; 8] = *b"OXQBUSY1";

//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::history::text::{describe, pending_decision};
pub use crate::rng::Rng;
pub use crate::srvr::Srvr;

use crate::SessionId;
use crate::node::{Owner, OwnerRules};

/// Without `extendedTypesEnabled`, a TTL node looks like an ephemeral node of such a session.
pub fn is_ttl_owner(session: SessionId) -> bool {
    let rules = OwnerRules {
        extended_types: true,
        ..OwnerRules::default()
    };
    matches!(Owner::from_raw(session.0, rules), Ok(Owner::Ttl { .. }))
}

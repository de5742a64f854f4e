//! Leases: a client is told of a problem before its session can expire. `docs/ZAB.md` gives the
//! argument.
//!
//! | Module | Job |
//! |---|---|
//! | [`reporter`] | A learner reports its sessions' activity, and takes the grants |
//! | [`grantor`] | The leader confirms reports, and decides how far expiry may proceed |
//! | [`long`] | The bound of `syncLimit` on a whole server, which is also the lease of release 0.1.2 |

pub(crate) mod grantor;
pub(crate) mod long;
pub(crate) mod reporter;

use grantor::Grantor;
use reporter::Reporter;

/// This server's part in session leases.
#[derive(Debug)]
pub(crate) enum LeaseRole {
    /// There is no leader, or it grants no session leases.
    None,
    Reporter(Reporter),
    Grantor(Grantor),
}

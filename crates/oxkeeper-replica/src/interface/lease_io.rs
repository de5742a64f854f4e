//! What the I/O layer does for session leases: it enforces them on each request, and carries their
//! messages past a congested quorum link. `docs/internals/ZAB.md` gives the argument.

use oxkeeper_proto::internal::lease::LeaseMessage;
use oxkeeper_types::{ConnId, Millis, ServerId, SessionId};
use std::collections::BTreeMap;

/// The end of a lease that sets no limit.
pub const UNLIMITED: Millis = Millis(i64::MAX);

#[derive(Debug)]
#[non_exhaustive]
pub enum LeaseEvent {
    /// A request has met [`Permit::AfterReport`].
    Wanted(SessionId),
    /// Messages from an accepted lease connection. [`LeaseEffects::responses`] repeats
    /// `connection`.
    Request {
        connection: u64,
        messages: Vec<LeaseMessage>,
    },
    /// A response to [`LeaseEffects::requests`].
    Response(LeaseMessage),
    /// The server is stopping. Its connections are closed, and their activity has been passed on.
    Stopping,
}

/// The I/O layer must store both kinds of lease before it processes the same round's controls.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct LeaseEffects {
    pub server: Option<ServerLease>,
    /// New ends of connections' own leases. A connection begins with [`UNLIMITED`], which also
    /// exempts it from the server's lease.
    pub connections: BTreeMap<ConnId, Millis>,
    /// For each member's lease connection. A newer request replaces one that has not been sent.
    pub requests: BTreeMap<ServerId, Vec<LeaseMessage>>,
    pub responses: Vec<(u64, Option<LeaseMessage>)>,
    /// The network has just recovered, so TCP may delay the existing election connections for long.
    pub redial_elections: bool,
    /// Whether this learner's data is more than `syncLimit` old, so that its clients must leave.
    pub is_behind: Option<bool>,
    /// Whether this learner has a snapshot, and may still lack the writes that followed it. It is not
    /// ready meanwhile.
    pub has_only_snapshot: Option<bool>,
}

/// What all global sessions of one server share.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ServerLease {
    /// The last confirmation plus the grace period. Each session adds a share of its timeout.
    pub base: Millis,
}

/// When a request may be served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Permit {
    Now,
    /// Once the server's lease is renewed.
    AfterRenewal,
    /// Once the leader has confirmed that it knows of this session's activity.
    AfterReport,
}

impl ServerLease {
    pub const UNLIMITED: ServerLease = ServerLease { base: UNLIMITED };

    /// Decides on a request of a connection whose own lease ends at `connection_end`. A leader
    /// expires sessions itself, so it need not report their activity.
    #[inline]
    pub fn permit(
        self,
        now: Millis,
        is_leader: bool,
        timeout: Millis,
        connection_end: Millis,
    ) -> Permit {
        if self.base == UNLIMITED || connection_end == UNLIMITED {
            Permit::Now
        } else if !self.covers(now, timeout) {
            Permit::AfterRenewal
        } else if is_leader || now < connection_end {
            Permit::Now
        } else {
            Permit::AfterReport
        }
    }

    /// Whether sessions with this timeout are served.
    #[inline]
    pub(crate) fn covers(self, now: Millis, timeout: Millis) -> bool {
        now - serving_time(timeout) < self.base
    }

    /// Whether clients with this timeout must move now, to reach another server before they expire.
    pub fn evicts(self, now: Millis, timeout: Millis) -> bool {
        now - eviction_time(timeout) >= self.base
    }
}

/// How long a session is served from a time as of which the leader grants it a full timeout. The
/// client trusts the last response for two thirds, which leaves a sixth for delay and clock drift.
#[inline]
pub(crate) fn serving_time(timeout: Millis) -> Millis {
    Millis(timeout.0 / 6)
}

/// The longest outage that a client is certain to sit out: its last ping may be a third of the
/// timeout old when the lease ends, and it waits two thirds from then.
pub(crate) fn eviction_time(timeout: Millis) -> Millis {
    Millis(timeout.0 / 2)
}

//! Bits of the protocol version in FOLLOWERINFO, OBSERVERINFO and LEADERINFO, which keep extensions
//! from peers that would reject them. ZooKeeper only checks that the version is at least 0x10000.

/// A set of capability bits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Capabilities(i32);

/// The peer takes part in leader transfers.
pub const TRANSFER: Capabilities = Capabilities(0x1);

/// The peer can keep connections open through a change of leader.
pub const FAILOVER: Capabilities = Capabilities(0x2);

/// The learner prefers TRUNC to SNAP even if a later epoch follows the truncation point.
pub const TRUNCATES_ACROSS_EPOCHS: Capabilities = Capabilities(0x4);

/// The peer exchanges [disk space reports](super::message::SpaceReport).
pub const DISK_SPACE: Capabilities = Capabilities(0x10);

/// A leader or observer master accepts the envelopes of Keeper's writes. A learner forwards no
/// client's imitation of one.
pub const KEEPER_WRITES: Capabilities = Capabilities(0x20);

/// The peer knows leases. As a follower, it reports that it still follows while it synchronises.
pub const LEASES: Capabilities = Capabilities(0x40);

/// The peer ties leases to session timeouts. Between two such peers, that replaces most of
/// [`LEASES`].
pub(crate) const SESSION_LEASES: Capabilities = Capabilities(0x80);

/// The learner obeys a [`WritePause`](super::flow_control::WritePause).
pub(crate) const FLOW_CONTROL: Capabilities = Capabilities(0x100);

/// The learner sends its clients elsewhere when it lags, and accepts a
/// [`LagNotice`](super::flow_control::LagNotice).
pub(crate) const LAG_NOTICES: Capabilities = Capabilities(0x200);

/// The learner accepts a [grant](super::lease::Grant) that names the leader's last commit.
pub(crate) const COMMITS_IN_GRANTS: Capabilities = Capabilities(0x400);

/// The leader accepts the mark with which an observer master relays a ZooKeeper observer's write.
pub(crate) const MARKED_WRITES: Capabilities = Capabilities(0x800);

/// The learner obeys a [`Permit`](super::flow_control::Permit) message.
pub(crate) const WRITE_PERMITS: Capabilities = Capabilities(0x1000);

impl Capabilities {
    pub const fn bits(self) -> i32 {
        self.0
    }

    /// Whether a handshake's protocol version has any of these bits.
    pub const fn any_in(self, protocol_version: i32) -> bool {
        protocol_version & self.0 != 0
    }
}

impl std::ops::BitOr for Capabilities {
    type Output = Capabilities;

    fn bitor(self, other: Capabilities) -> Capabilities {
        Capabilities(self.0 | other.0)
    }
}

//! Zab, together with the last role change that the replica has processed.
//!
//! While the outputs of one Zab step are dispatched, Zab itself may already be several role changes
//! ahead.

use crate::clients::Upstream;
use bytes::Bytes;
use oxkeeper_proto::client::keeper::{NOT_AN_ENVELOPE, open_envelope};
use oxkeeper_proto::extension::capability::{
    Capabilities, DISK_SPACE, FAILOVER, KEEPER_WRITES, LEASES, TRANSFER, TRUNCATES_ACROSS_EPOCHS,
};
use oxkeeper_proto::internal::{
    COMMITS_IN_GRANTS, FLOW_CONTROL, LAG_NOTICES, MARKED_WRITES, SESSION_LEASES, WRITE_PERMITS,
};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{Millis, OpCode};
use oxkeeper_zab::{LinkId, RoleChange, Zab};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(crate) struct Consensus {
    zab: Zab,
    role: RoleChange,
    /// Monotonic time of the last role change.
    role_since: Millis,
    /// The protocol version in each peer's handshake, which carries its capability flags.
    versions: BTreeMap<LinkId, i32>,
}

impl Consensus {
    pub(crate) fn new(zab: Zab, now: Millis) -> Consensus {
        Consensus {
            zab,
            role: RoleChange::Looking,
            role_since: now,
            versions: BTreeMap::new(),
        }
    }

    pub(crate) fn zab(&self) -> &Zab {
        &self.zab
    }

    pub(crate) fn zab_mut(&mut self) -> &mut Zab {
        &mut self.zab
    }

    pub(crate) fn role(&self) -> RoleChange {
        self.role
    }

    pub(crate) fn set_role(&mut self, role: RoleChange, now: Millis) {
        self.role = role;
        self.role_since = now;
    }

    pub(crate) fn looking_since(&self) -> Option<Millis> {
        (self.role == RoleChange::Looking).then_some(self.role_since)
    }

    pub(crate) fn leading_since(&self) -> Option<Millis> {
        self.is_leading().then_some(self.role_since)
    }

    pub(crate) fn is_leading(&self) -> bool {
        matches!(self.role, RoleChange::Leading { .. })
    }

    pub(crate) fn is_learner(&self) -> bool {
        matches!(
            self.role,
            RoleChange::Following { .. } | RoleChange::Observing { .. }
        )
    }

    pub(crate) fn is_observer(&self) -> bool {
        matches!(self.role, RoleChange::Observing { .. })
    }

    /// Whether the server has finished synchronising, so that its tree holds only committed
    /// transactions.
    pub(crate) fn is_synced(&self) -> bool {
        match self.role {
            RoleChange::Looking | RoleChange::Preparing { .. } => false,
            RoleChange::Leading { .. } => true,
            RoleChange::Following { serving, .. } | RoleChange::Observing { serving, .. } => {
                serving
            }
        }
    }

    #[inline]
    pub(crate) fn upstream(&self, may_have_forgotten_writes: bool) -> Option<Upstream> {
        self.zab.leader_link().map(|link| Upstream {
            link,
            is_shared: self.zab.is_observer_master(),
            may_have_forgotten_writes,
        })
    }

    /// Sets the capability flags in an outgoing handshake packet. An observer master relays neither
    /// leader transfers nor disk space reports, and Keeper's writes and leases only if its leader
    /// supports them.
    pub(crate) fn advertise_capabilities(&self, packet: &mut Packet) {
        let flags = TRANSFER | FAILOVER | LEASES | SESSION_LEASES | DISK_SPACE | KEEPER_WRITES;
        match packet {
            Packet::FollowerInfo { info, .. } | Packet::ObserverInfo { info, .. } => {
                let of_learners = TRUNCATES_ACROSS_EPOCHS
                    | FLOW_CONTROL
                    | LAG_NOTICES
                    | COMMITS_IN_GRANTS
                    | WRITE_PERMITS;
                info.protocol_version |= (flags | of_learners).bits();
            }
            Packet::LeaderInfo {
                protocol_version, ..
            } => {
                if let Some(leaders_version) = self
                    .zab
                    .leader_link()
                    .and_then(|link| self.versions.get(&link))
                {
                    *protocol_version |= leaders_version & (LEASES | SESSION_LEASES).bits();
                }

                let offered = if !self.is_learner() {
                    flags | MARKED_WRITES
                } else if leader_accepts_envelopes(self) == Some(true) {
                    FAILOVER | KEEPER_WRITES
                } else {
                    FAILOVER
                };
                *protocol_version |= offered.bits();
            }
            _ => {}
        }
    }

    /// Records the capabilities of the peer on `link`, and forgets those of closed links.
    pub(crate) fn on_handshake(&mut self, link: LinkId, protocol_version: i32) {
        self.versions
            .retain(|link, _| self.zab.has_link(*link) || self.zab.has_observer_link(*link));
        self.versions.insert(link, protocol_version);
    }

    /// Whether the peer on `link` has set any of these capability flags.
    pub(crate) fn supports(&self, link: LinkId, flags: Capabilities) -> bool {
        self.versions
            .get(&link)
            .is_some_and(|version| flags.any_in(*version))
    }

    /// Whether this server's own leader or observer master runs ZooKeeper.
    #[inline]
    pub(crate) fn follows_zookeeper(&self) -> bool {
        let link = self.zab.leader_link();
        link.is_some_and(|link| !self.supports(link, FAILOVER))
    }

    /// Whether the peer on `link` runs release 0.1.2, or relays a leader that does.
    pub(crate) fn has_only_long_leases(&self, link: LinkId) -> bool {
        self.supports(link, LEASES) && !self.supports(link, SESSION_LEASES)
    }

    /// Whether this server leads and `link` is one of its synchronised learners.
    pub(crate) fn serves_learner(&self, link: LinkId) -> bool {
        self.is_leading() && self.zab.learner_of(link).is_some()
    }
}

/// Whether this server's leader accepts the envelopes of Keeper's writes, or `None` if it has no
/// leader.
pub(crate) fn leader_accepts_envelopes(consensus: &Consensus) -> Option<bool> {
    match consensus.zab().leader_link() {
        Some(link) => Some(consensus.supports(link, KEEPER_WRITES)),
        None => consensus.is_leading().then_some(true),
    }
}

/// Replaces the body of a multi that a client has made to look like an envelope, the multi in which
/// a learner wraps one of Keeper's writes.
///
/// A learner without the capability makes no envelopes, but forwards any multi as its client wrote
/// it. ZooKeeper rejects such a multi, so it must fail here too.
#[inline]
pub(crate) fn disarm_imitation(consensus: &Consensus, link: LinkId, packet: &mut Packet) {
    if let Packet::Request { request, .. } = packet
        && request.op == OpCode::Multi.number()
        && open_envelope(&request.body).is_some()
        && !consensus.supports(link, KEEPER_WRITES)
    {
        request.body = Bytes::from_static(NOT_AN_ENVELOPE);
    }
}

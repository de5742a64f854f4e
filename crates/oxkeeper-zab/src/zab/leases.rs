//! Consensus's part of leases: evidence that a quorum follows the leader, and that the leader is
//! alive.

use oxkeeper_types::{Millis, ServerId};

use super::{Role, Zab};
use crate::input::LinkId;

impl Zab {
    /// On an established leader: no later epoch was established before this time, because a quorum
    /// still followed it.
    pub fn led_at(&self) -> Option<Millis> {
        let Role::Leading(leader) = &self.role else {
            return None;
        };
        leader.led_at()
    }

    /// Like [`Zab::led_at`], if this server and the followers that are `presumed` count as of
    /// `now`. Not API.
    #[doc(hidden)]
    pub fn led_at_presuming(
        &self,
        now: Millis,
        presumed: impl Fn(ServerId, LinkId) -> bool,
    ) -> Option<Millis> {
        let Role::Leading(leader) = &self.role else {
            return None;
        };

        leader
            .is_established()
            .then(|| leader.find_led_at(&self.core, now, presumed))
    }

    /// The active sessions of a ZooKeeper member arrive only in responses to PINGs, its own or its
    /// observer master's. If this leader has left any unread, it knows of those sessions only until
    /// the returned time. Not API.
    #[doc(hidden)]
    pub fn unread_since(&self) -> Option<Millis> {
        let Role::Leading(leader) = &self.role else {
            return None;
        };

        leader.unread_since(|server| self.ensemble().member(server).is_some())
    }

    /// A learner suspects a silent leader after this time at the latest, even if it does not
    /// otherwise leave early. Not API.
    #[doc(hidden)]
    pub fn limit_suspicion_time(&mut self, limit: Option<Millis>) {
        self.core.suspicion_limit = limit;
    }

    pub(super) fn on_link_unread(&mut self, now: Millis, link: LinkId, is_unread: bool) {
        if let Role::Leading(leader) = &mut self.role {
            leader.on_link_unread(now, link, is_unread);
        }
    }

    pub(super) fn on_still_follows(&mut self, now: Millis, link: LinkId, after: Millis) {
        if let Role::Leading(leader) = &mut self.role {
            leader.on_still_follows(&self.core, now, link, after);
        }
    }

    pub(super) fn on_followed(&mut self, now: Millis, server: ServerId, at: Millis) {
        if let Role::Leading(leader) = &mut self.role {
            leader.on_followed(&self.core, now, server, at.min(now));
        }
    }

    pub(super) fn on_leader_responded(&mut self, now: Millis) {
        if let Role::Following(follower) = &mut self.role {
            follower.on_leader_responded(now);
        }
    }
}

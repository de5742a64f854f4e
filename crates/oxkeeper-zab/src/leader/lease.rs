//! The leader's evidence for leases: `led_at`, the latest time at which a quorum still followed it.
//!
//! A later epoch needs the promises of a quorum, and a server makes that promise only after it has
//! left this leader. Quorums overlap, so no later epoch was established before `led_at`. The
//! replica measures its leases from that time.
//!
//! All times are on this server's clock. A learner's packet can be delayed for any time, so its
//! `followed_at` counts from when we sent the packet that it responds to. Voters without leases,
//! such as ZooKeeper servers, give weaker evidence: see [`super::learner::Learner::evidence`].

use oxkeeper_types::{Millis, ServerId};

use super::Leader;
use super::learner::Unread;
use crate::core::Core;
use crate::input::LinkId;

impl Leader {
    /// No later epoch was established before this time. `None` until our own epoch is established.
    pub(crate) fn led_at(&self) -> Option<Millis> {
        self.is_established().then_some(self.led_at)
    }

    pub(crate) fn on_link_unread(&mut self, now: Millis, link: LinkId, is_unread: bool) {
        if let Some(learner) = self.learners.get_mut(&link) {
            let since = learner.unread.map_or(now, |unread| unread.since);
            learner.unread = is_unread.then_some(Unread { since, until: now });
        }
    }

    /// See [`crate::Zab::unread_since`].
    pub(crate) fn unread_since(&self, is_member: impl Fn(ServerId) -> bool) -> Option<Millis> {
        self.learners
            .values()
            .filter(|learner| learner.is_synced() && is_member(learner.id))
            .filter_map(|learner| Some(learner.unread?.since))
            .min()
    }

    /// A synchronising learner, which gets no PINGs, reports that it still followed at least
    /// `after` LEADERINFO was sent.
    ///
    /// For example, LEADERINFO left at 1000 on our clock, and the learner reports 300. It cannot
    /// have received that packet before 1000, so it still followed at 1300, however late its report
    /// arrives.
    pub(crate) fn on_still_follows(
        &mut self,
        core: &Core,
        now: Millis,
        link: LinkId,
        after: Millis,
    ) {
        let Some(learner) = self.learners.get_mut(&link) else {
            return;
        };
        let has_acked_epoch = learner.followed_at.is_some();
        if !has_acked_epoch {
            return;
        }

        // Whatever the learner reports, the evidence must not lie in the future.
        let since_offer = after.clamp(Millis(0), now - learner.offered_at);
        let at = learner.offered_at + since_offer;
        learner.followed_at = learner.followed_at.max(Some(at));

        self.update_led_at(core, now);
    }

    /// A lease report shows that `server` still followed at `at`, on our clock. It is ignored
    /// before that learner's ACKEPOCH.
    pub(crate) fn on_followed(&mut self, core: &Core, now: Millis, server: ServerId, at: Millis) {
        for learner in self
            .learners
            .values_mut()
            .filter(|learner| learner.id == server)
        {
            learner.followed_at = learner.followed_at.map(|known| known.max(at));
        }
        self.update_led_at(core, now);
    }

    /// Advances `led_at` as far as the evidence allows, presuming nothing.
    pub(super) fn update_led_at(&mut self, core: &Core, now: Millis) {
        self.led_at = self.find_led_at(core, now, |_, _| false);
    }

    /// The latest time at which a quorum still followed this server.
    ///
    /// This server counts as of `now`, and so do the followers that are `presumed`.
    ///
    /// For example, at time 100 the four followers of an ensemble of five last followed at 95, 80,
    /// 60 and 20. This server and the first two are a quorum, so the result is 80.
    pub(crate) fn find_led_at(
        &self,
        core: &Core,
        now: Millis,
        presumed: impl Fn(ServerId, LinkId) -> bool,
    ) -> Millis {
        let followers = self.learners.iter().filter_map(|(link, learner)| {
            let proven = learner.evidence(now)?;
            let at = if presumed(learner.id, *link) {
                now
            } else {
                proven
            };
            Some((learner.id, at))
        });
        let evidence: Vec<_> = followers.chain([(core.me(), now)]).collect();

        // Evidence about the past stays true after its learner has left, so the result never
        // decreases.
        evidence
            .iter()
            .map(|(_, at)| *at)
            .filter(|at| quorum_followed_at(core, &evidence, *at))
            .fold(self.led_at, Millis::max)
    }
}

/// Whether a quorum has evidence from `time` or later.
fn quorum_followed_at(core: &Core, evidence: &[(ServerId, Millis)], time: Millis) -> bool {
    core.quorums()
        .contains_where(|voter| evidence.iter().any(|(id, at)| *id == voter && *at >= time))
}

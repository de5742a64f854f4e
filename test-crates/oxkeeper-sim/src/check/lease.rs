//! What a leader has heard from its learners, which decides when it may and must expire a session.
//!
//! ExpiryWithoutQuorum: a leader expires no session that is due later than the grace period after
//! it last heard from a quorum. All times are on the leader's clock.

use super::{Checks, SessionActivity};
use crate::machine::observation::LeaseObservation;
use crate::swarm::RunOptions;
use crate::variants::{Members, Others};
use oxkeeper_proto::internal::lease::HolderId;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::limits::TOUCH_DELAY_MS_MAX;
use oxkeeper_types::{Millis, ServerId, SessionId};
use oxkeeper_zab::quorum::Quorums;
use std::collections::BTreeMap;

const GRACE_MAX: Millis = Millis(1000);

/// One leadership.
#[derive(Default)]
pub(super) struct LeaseView {
    heard: BTreeMap<ServerId, Millis>,
    followed: BTreeMap<ServerId, Millis>,
    reported: BTreeMap<HolderId, Millis>,
    /// Each session's last activity on each learner.
    activity: BTreeMap<SessionId, BTreeMap<HolderId, Millis>>,
    ticked_at: Option<Millis>,
    /// The leader has used the last zxid of its epoch, so it cannot propose an expiry. It steps
    /// down once its proposals are committed. Only a stall delays that, during which no expiry
    /// could be committed either. ZooKeeper would elect, and give every session a full timeout.
    pub is_exhausted: bool,
    /// When the leader last had a reason to expire nothing.
    pub blocked_at: Option<Millis>,
}

impl LeaseView {
    /// Until when a learner that has stopped reporting may keep the session. It may still be
    /// serving the client, which must be notified first, so the bound is 7/6 of the timeout plus
    /// 17/16 of the grace period after the last activity.
    pub(crate) fn held_until(
        &self,
        session: SessionId,
        timeout: Millis,
        grace: Millis,
    ) -> Option<Millis> {
        let lease = with_drift(Millis(timeout.0 / 3 + TOUCH_DELAY_MS_MAX) + grace);
        let is_unreported = |(holder, active_at): &(&HolderId, &Millis)| {
            self.reported
                .get(holder)
                .is_none_or(|reported| *reported <= **active_at + lease + grace)
        };

        let active_at = self
            .activity
            .get(&session)?
            .iter()
            .filter(is_unreported)
            .map(|(_, at)| *at)
            .max()?;
        Some(active_at + Millis(timeout.0 / 6) + with_drift(grace) + timeout)
    }
}

fn with_drift(duration: Millis) -> Millis {
    Millis(duration.0 * 17 / 16)
}

/// The membership, if it alone defines the quorum throughout the run and all members send reports.
///
/// ExpiryWithoutQuorum needs that, because ZooKeeper peers, impostors and an oracle count towards a
/// quorum without reports.
pub(super) fn fixed_membership(options: &RunOptions) -> Option<Ensemble> {
    let is_fixed = options.servers() > 1
        && options.members == Members::Same
        && !crate::oracle::is_enabled(options);
    (is_fixed && Others::of(options) == Others::NONE).then(|| options.ensemble())
}

/// Whether server `h` and the learners with a time of at least `since` are a quorum.
fn has_quorum(
    quorums: &Quorums,
    h: usize,
    times: &BTreeMap<ServerId, Millis>,
    since: Millis,
) -> bool {
    quorums.contains_where(|voter| {
        voter.0 as usize == h + 1 || times.get(&voter).is_some_and(|at| *at >= since)
    })
}

fn advance<K: Ord>(times: &mut BTreeMap<K, Millis>, key: K, at: Millis) {
    let known = times.entry(key).or_insert(at);
    *known = at.max(*known);
}

impl Checks {
    pub(crate) fn grace(&self) -> Millis {
        Millis(self.tick.0 / 2).min(GRACE_MAX)
    }

    pub(crate) fn on_lease_observation(&mut self, h: usize, seen: LeaseObservation) {
        let now = self.millis(h);
        let view = &mut self.session_views[h];
        // A learner with a faster clock overestimates the leader's, but knows nothing of the
        // future.
        let past = |age: Millis| now.min(now - age);

        match seen {
            LeaseObservation::Heard(server) => advance(&mut view.leases.heard, server, now),
            LeaseObservation::Followed { server, age } => {
                advance(&mut view.leases.followed, server, past(age))
            }
            LeaseObservation::Report { holder, age } => {
                advance(&mut view.leases.reported, holder, past(age))
            }
            LeaseObservation::Activity { holder, sessions } => {
                for (session, idle) in sessions {
                    advance(
                        view.leases.activity.entry(session).or_default(),
                        holder,
                        now - idle,
                    );
                    view.allow_renewal(session, now - idle);
                }
            }
            LeaseObservation::QuorumReturned => {
                for session in Vec::from_iter(self.model.sessions.keys().copied()) {
                    self.on_session_activity(h, SessionActivity::Resumed(session));
                }
            }
        }
    }

    /// Runs at each tick of a leader. Notes whether it lacks a quorum, has been paused or holds its
    /// writes.
    pub(crate) fn review_quorum(&mut self, h: usize, quorums: &Quorums) {
        let now = self.millis(h);
        let recently = now - self.grace();
        let is_holding = self.is_holding(h) || self.is_transferring(h);

        let view = &mut self.session_views[h];
        let running_at = view.leases.ticked_at.replace(now).or(view.tracking_since);
        let was_paused = running_at.is_some_and(|at| at < recently);

        let view = &mut view.leases;
        if self.is_ensemble
            && (is_holding || was_paused || !has_quorum(quorums, h, &view.followed, recently))
        {
            view.blocked_at = Some(now);
        }
    }

    /// A leader expires a session whose deadline was no earlier than `due`.
    pub(super) fn check_expiry_quorum(&mut self, h: usize, session: SessionId, due: Millis) {
        let Some(membership) = self
            .fixed_membership
            .as_ref()
            .filter(|_| !self.has_faulty_peers)
        else {
            return;
        };

        // The server's clock is rounded from another origin.
        let since = due - self.grace() - Millis(1);
        if !has_quorum(
            &Quorums::of(membership),
            h,
            &self.session_views[h].leases.heard,
            since,
        ) {
            self.fail(
                "ExpiryWithoutQuorum",
                format!(
                    "server {} expires session {session} without a quorum",
                    h + 1
                ),
            );
        }
        self.count("expiries with a quorum");
    }
}

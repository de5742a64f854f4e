//! Failure detection on a leader: sends PINGs twice per tick, closes the links of late learners,
//! and steps down without a quorum.
//!
//! Voters can switch to a better candidate just after this server has decided that it won. Until
//! its epoch is established, it therefore probes the voters that have not connected, and steps down
//! when its supporters are no quorum. This cannot repeat on a stable network: a server decides only
//! after a quorum has held for the finalize wait or all reachable voters have voted, and votes only
//! improve within a round.

use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{Millis, ServerId};

use super::learner::{Learner, State};
use super::{Leader, Phase, counts_for_epoch};
use crate::core::{Core, RoleOutcome, send};
use crate::input::LinkId;
use crate::output::{LinkEnd, Output};

/// How long `learner` may take for its current step of the handshake.
fn init_time(core: &Core, learner: &Learner) -> Millis {
    if learner.is_catching_up() {
        core.catch_up_time(learner.id)
    } else {
        core.init_time()
    }
}

/// A learner that times out while it catches up may only be slow, so its next attempt gets twice as
/// long.
fn extend_catch_up_time(core: &mut Core, learner: &Learner) {
    if learner.is_catching_up() {
        core.catch_up_limits.double(learner.id);
    }
}

impl Leader {
    /// Steps down if the phase has timed out, and runs the liveness check if it is due.
    pub(crate) fn on_tick(
        &mut self,
        core: &mut Core,
        now: Millis,
        out: &mut Vec<Output>,
    ) -> RoleOutcome {
        if self.phase_ends(core).is_some_and(|end| now >= end) {
            for learner in self.learners.values() {
                extend_catch_up_time(core, learner);
            }
            return RoleOutcome::Over(LinkEnd::Silent);
        }
        if now < self.next_check {
            return RoleOutcome::Stay;
        }

        self.next_check = now + core.half_tick();
        if let Some(leader) = self.poll_successor() {
            return RoleOutcome::Succeeded(leader);
        }

        // The quorum is checked after each loss, and otherwise once per tick.
        self.is_half_tick = !self.is_half_tick;
        let has_closed_links = self.close_late_links(core, now, out);
        let has_overdue = self.review_learners(core, now);
        if has_closed_links || has_overdue || !self.is_half_tick {
            match self.after_loss(core, now, out) {
                RoleOutcome::Stay => {}
                verdict => return verdict,
            }
        }

        if !self.is_established() && now >= self.next_probe {
            self.next_probe = now + core.probe_interval();
            // A voter that elected us may have switched to another candidate without notifying us.
            core.election
                .ask(|voter| !self.has_joined(core, voter), out);
        }

        self.update_led_at(core, now);
        self.send_pings(core, Some(now), out);
        self.ping_waiting_followers(core, out);
        RoleOutcome::Stay
    }

    /// Keeps the followers that wait for UPTODATE from timing out while the quorum needs a slower
    /// one. They do not respond yet, and neither do ZooKeeper's.
    fn ping_waiting_followers(&self, core: &Core, out: &mut Vec<Output>) {
        let zxid = core.history.last_logged();
        for (link, learner) in &self.learners {
            if matches!(learner.state, State::Synced) && !learner.observer {
                let touched = None;
                send(*link, Packet::Ping { zxid, touched }, out);
            }
        }
    }

    /// Closes the links that have timed out. Returns whether there were any.
    fn close_late_links(&mut self, core: &mut Core, now: Millis, out: &mut Vec<Output>) -> bool {
        let unidentified = self
            .unidentified
            .iter()
            .filter(|(_, since)| now >= **since + core.init_time())
            .map(|(link, _)| *link);
        let learners = self
            .learners
            .iter()
            .filter(|(_, l)| l.is_late(now, init_time(core, l), core.sync_time()))
            .map(|(link, _)| *link);
        let late: Vec<LinkId> = unidentified.chain(learners).collect();

        for link in &late {
            if let Some(learner) = self.learners.get(link) {
                extend_catch_up_time(core, learner);
            }
            self.close(*link, LinkEnd::Silent, out);
        }

        !late.is_empty()
    }

    pub(crate) fn on_image_progress(&mut self, now: Millis, link: LinkId) {
        if let Some(learner) = self.learners.get_mut(&link) {
            learner.heard = now;
        }
    }

    /// Returns whether any learner is overdue.
    fn review_learners(&mut self, core: &Core, now: Millis) -> bool {
        for learner in self.learners.values_mut() {
            learner.review(now, core.init_time(), core.sync_time());
        }
        self.learners.values().any(|learner| learner.is_overdue)
    }

    pub(crate) fn next_deadline(&self, core: &Core) -> Millis {
        self.phase_ends(core)
            .map_or(self.next_check, |end| end.min(self.next_check))
    }

    /// `initLimit` bounds each wait for a quorum: of FOLLOWERINFO (QP033), ACKEPOCH (QP037) and
    /// NEWLEADER ACKs (QP041).
    fn phase_ends(&self, core: &Core) -> Option<Millis> {
        match &self.phase {
            Phase::Discovery(discovery) => Some(discovery.since + core.init_time()),
            Phase::Sync(establishing) => {
                let voters = self
                    .learners
                    .values()
                    .filter(|l| counts_for_epoch(core, l.id, l.observer));
                // A voter that has timed out before gets a multiple of `initLimit`.
                let longest = voters.map(|l| core.catch_up_time(l.id)).max();
                Some(establishing.since + longest.unwrap_or(core.init_time()))
            }
            Phase::Broadcast(_) => None,
        }
    }

    /// Whether a quorum is connected, synchronised or not (ZooKeeper's `Leader.lead`). Silent links
    /// are closed, so these voters are also alive (QP097).
    ///
    /// Until the epoch is established, the voters that elected us count unless they have died or
    /// notified us otherwise. Waiting for `initLimit` would then only block the next election.
    pub(crate) fn has_quorum(&self, core: &Core) -> bool {
        if self.awaits_oracle(core) {
            return true;
        }

        if self.is_established() {
            core.quorums()
                .contains_where(|server| self.has_joined(core, server))
        } else {
            // A dead host leaves its link open. A synchronisation is too costly to give up for the
            // election port alone.
            let is_dead =
                |server| matches!(self.phase, Phase::Discovery(_)) && core.election.is_lost(server);
            core.election
                .is_still_elected(|server| self.has_joined(core, server) && !is_dead(server))
        }
    }

    /// Whether the other voters could serve without this one, or this one does not serve yet.
    pub(crate) fn is_replaceable(&self, core: &Core) -> bool {
        let others_are_quorum = core
            .quorums()
            .contains_where(|server| server != core.me() && self.has_joined(core, server));
        others_are_quorum
            || !self.is_established()
            || core
                .oracle_partner()
                .is_some_and(|partner| self.has_joined(core, partner))
    }

    /// The other of two voters has just been lost, and the oracle decides next.
    fn awaits_oracle(&self, core: &Core) -> bool {
        let is_alone = core
            .oracle_partner()
            .is_some_and(|partner| !self.has_follower(partner));
        is_alone && self.is_established() && core.oracle_responded.is_none()
    }

    /// Whether the acknowledgements of `server` count.
    pub(crate) fn has_follower(&self, server: ServerId) -> bool {
        self.learners
            .values()
            .any(|learner| learner.id == server && learner.acked_as_voter().is_some())
    }

    /// Whether `server` is this one, or is connected as a learner that counts in the current phase.
    fn has_joined(&self, core: &Core, server: ServerId) -> bool {
        // In broadcast observers acknowledge nothing, even if a proposed membership promotes them.
        let counts = |learner: &Learner| {
            if self.is_established() {
                !learner.observer && !learner.is_overdue
            } else {
                counts_for_epoch(core, server, learner.observer)
            }
        };

        server == core.me() || self.learners.values().any(|l| l.id == server && counts(l))
    }

    /// Handles a voter's election notification.
    pub(crate) fn on_peer_state(
        &self,
        core: &Core,
        now: Millis,
        voter: ServerId,
        is_looking: bool,
    ) -> RoleOutcome {
        if !self.is_established() && !self.has_quorum(core) {
            return RoleOutcome::Over(LinkEnd::RoleOver);
        }

        if is_looking {
            self.on_voter_looking(core, now, voter)
        } else {
            RoleOutcome::Stay
        }
    }

    /// `zookeeper.leader.maxTimeToWaitForEpoch` (EL059): a voter is in an election again while we
    /// wait for a quorum of FOLLOWERINFO.
    fn on_voter_looking(&self, core: &Core, now: Millis, voter: ServerId) -> RoleOutcome {
        let Phase::Discovery(discovery) = &self.phase else {
            return RoleOutcome::Stay;
        };
        let Some(max) = core.settings.epoch_wait_max else {
            return RoleOutcome::Stay;
        };

        let is_overdue = discovery.epoch().is_none() && now > discovery.since + max;
        if is_overdue && core.quorums().is_voter_of_all(voter) {
            return RoleOutcome::Over(LinkEnd::RoleOver);
        }
        RoleOutcome::Stay
    }
}

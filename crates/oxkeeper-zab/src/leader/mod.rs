//! The leader role, from discovery until it steps down.
//!
//! Learners join at any time, so each has its own state ([`learner`]). The leader's phase limits
//! how far they can advance.

mod broadcast;
mod confirm;
mod discovery;
mod learner;
mod lease;
mod liveness;
mod sync;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use oxkeeper_proto::extension::capability;
use oxkeeper_proto::quorum::{AckEpoch, LEARNER_PROTOCOL, LearnerInfo, Packet};
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use crate::core::{Core, RoleOutcome, send};
use crate::input::LinkId;
use crate::misbehaved::{Misbehaved, unexpected};
use crate::output::{LinkEnd, Output, RoleChange};
use crate::quorum::Quorums;
use crate::report::{self, LearnerReport};

use broadcast::Broadcast;
use discovery::Discovery;
use learner::{Learner, State};
use sync::Establishing;

/// A bit of the handshake's protocol version: the peer knows leases. As a follower, it reports that
/// it still follows while it synchronises ([`crate::Event::StillFollows`]).
pub const LEASES: i32 = capability::LEASES.bits();

#[derive(Clone, Debug)]
pub(crate) struct Leader {
    phase: Phase,
    /// Our current epoch and last zxid at the election. A voter that is ahead of them ends the
    /// role.
    initial_history: (Epoch, Zxid),
    /// Connections that have not sent their first packet, with their start times.
    unidentified: BTreeMap<LinkId, Millis>,
    learners: BTreeMap<LinkId, Learner>,
    /// The next ID for a learner that sends none (QP027). Counts down.
    anonymous: i64,
    /// The next liveness check, twice per tick.
    next_check: Millis,
    /// The next probe of the voters that have not connected.
    next_probe: Millis,
    /// The quorum is checked at every second liveness check.
    is_half_tick: bool,
    /// See [`crate::Zab::led_at`].
    led_at: Millis,
}

#[derive(Clone, Debug)]
enum Phase {
    Discovery(Discovery),
    Sync(Establishing),
    Broadcast(Broadcast),
}

impl Leader {
    /// A new leader's whole log is the initial history, which commits when the epoch is
    /// established.
    pub(crate) fn begin(core: &mut Core, now: Millis, out: &mut Vec<Output>) -> Leader {
        let initial_history = (core.epochs.current(), core.history.last_logged());
        core.history.offer(initial_history.1);
        out.push(Output::Role(RoleChange::Preparing { epoch: None }));

        let mut discovery = Discovery::begin(core, now);
        discovery.choose_epoch(core, now, out);

        Leader {
            phase: Phase::Discovery(discovery),
            initial_history,
            unidentified: BTreeMap::new(),
            learners: BTreeMap::new(),
            anonymous: -1,
            next_check: now + core.half_tick(),
            next_probe: now + core.probe_interval(),
            is_half_tick: true,
            led_at: now,
        }
    }

    pub(crate) fn epoch(&self) -> Option<Epoch> {
        match &self.phase {
            Phase::Discovery(discovery) => discovery.epoch(),
            Phase::Sync(establishing) => Some(establishing.epoch),
            Phase::Broadcast(broadcast) => Some(broadcast.epoch),
        }
    }

    pub(crate) fn standing(&self) -> report::Standing {
        report::Standing::Leading(match self.phase {
            Phase::Discovery(_) => report::Phase::Discovery,
            Phase::Sync(_) => report::Phase::Synchronisation,
            Phase::Broadcast(_) => report::Phase::Broadcast,
        })
    }

    pub(crate) fn next_zxid(&self, core: &Core) -> Option<Zxid> {
        match &self.phase {
            Phase::Broadcast(broadcast) => broadcast::next_zxid(core, broadcast.epoch),
            Phase::Discovery(_) | Phase::Sync(_) => None,
        }
    }

    pub(crate) fn is_established(&self) -> bool {
        matches!(self.phase, Phase::Broadcast(_))
    }

    /// Whether a quorum of `members` is synchronised, including this server (ZooKeeper's
    /// `Leader.isQuorumSynced`). Observers do not count, even if `members` promotes them.
    pub(crate) fn has_synced(&self, core: &Core, members: &Ensemble) -> bool {
        let is_synced = |learner: &Learner| learner.is_synced() && !learner.observer;
        let learners: Vec<ServerId> = self
            .learners
            .values()
            .filter(|l| is_synced(l))
            .map(|l| l.id)
            .collect();
        Quorums::of(members).contains_where(|voter| voter == core.me() || learners.contains(&voter))
    }

    pub(crate) fn has_successor(&self) -> bool {
        matches!(&self.phase, Phase::Broadcast(broadcast) if broadcast.successor().is_some())
    }

    pub(crate) fn has_acknowledged(&self, link: LinkId, zxid: Zxid) -> bool {
        self.learners
            .get(&link)
            .is_some_and(|learner| learner.has_acknowledged(zxid))
    }

    pub(crate) fn learner_of(&self, link: LinkId) -> Option<ServerId> {
        self.learners
            .get(&link)
            .filter(|learner| learner.is_synced())
            .map(|learner| learner.id)
    }

    pub(crate) fn unanswered_pings(&self, link: LinkId) -> u64 {
        match self.learners.get(&link).map(|learner| &learner.state) {
            Some(State::Broadcast(progress)) => progress.unanswered_pings(),
            _ => 0,
        }
    }

    pub(crate) fn learners(&self) -> Vec<LearnerReport> {
        let report = |(link, learner): (&LinkId, &Learner)| LearnerReport {
            server: learner.id,
            link: *link,
            observer: learner.observer,
            synced: learner.is_synced(),
            acked: learner.acked,
        };
        self.learners.iter().map(report).collect()
    }

    /// Every link that is open.
    pub(crate) fn links(&self) -> impl Iterator<Item = LinkId> {
        self.unidentified
            .keys()
            .chain(self.learners.keys())
            .copied()
    }

    pub(crate) fn has_link(&self, link: LinkId) -> bool {
        self.unidentified.contains_key(&link) || self.learners.contains_key(&link)
    }

    pub(crate) fn on_connected(&mut self, now: Millis, link: LinkId) {
        self.unidentified.insert(link, now);
    }

    pub(crate) fn on_closed(
        &mut self,
        core: &Core,
        now: Millis,
        link: LinkId,
        out: &mut Vec<Output>,
    ) -> RoleOutcome {
        self.unidentified.remove(&link);
        if self.learners.remove(&link).is_none() {
            return RoleOutcome::Stay;
        }

        self.after_loss(core, now, out)
    }

    fn close(&mut self, link: LinkId, reason: LinkEnd, out: &mut Vec<Output>) {
        self.unidentified.remove(&link);
        self.learners.remove(&link);
        out.push(Output::CloseLink { link, why: reason });
    }

    /// After a learner has left, the quorum may be lost or a sync slot free.
    fn after_loss(&mut self, core: &Core, now: Millis, out: &mut Vec<Output>) -> RoleOutcome {
        if !self.has_quorum(core) {
            let successor = match &self.phase {
                Phase::Broadcast(broadcast) => broadcast.successor(),
                Phase::Discovery(_) | Phase::Sync(_) => None,
            };
            return successor.map_or(RoleOutcome::Over(LinkEnd::RoleOver), RoleOutcome::Succeeded);
        }

        self.synchronise_waiting(core, now, out);
        RoleOutcome::Stay
    }

    /// Handles a packet on any link. A protocol violation closes only that link.
    pub(crate) fn on_packet(
        &mut self,
        core: &mut Core,
        now: Millis,
        link: LinkId,
        packet: Packet,
        out: &mut Vec<Output>,
    ) -> RoleOutcome {
        let handled = if self.unidentified.contains_key(&link) {
            self.on_introduction(core, now, link, &packet, out)
        } else {
            self.on_learner_packet(core, now, link, &packet, out)
        };

        match handled {
            Ok(verdict) => verdict,
            Err(violation) => {
                self.close(link, violation.into(), out);
                self.after_loss(core, now, out)
            }
        }
    }

    /// Handles a learner's first packet, FOLLOWERINFO or OBSERVERINFO, which carries its ID and the
    /// last epoch that it has promised.
    fn on_introduction(
        &mut self,
        core: &mut Core,
        now: Millis,
        link: LinkId,
        packet: &Packet,
        out: &mut Vec<Output>,
    ) -> Result<RoleOutcome, Misbehaved> {
        let (observer, accepted, info) = match packet {
            Packet::FollowerInfo {
                accepted_epoch,
                info,
            } => (false, *accepted_epoch, *info),
            Packet::ObserverInfo {
                accepted_epoch,
                info,
            } => (true, *accepted_epoch, *info),
            other => return Err(unexpected("FOLLOWERINFO or OBSERVERINFO", other)),
        };

        let id = self.check_introduction(core, accepted, info)?;

        // Only a server that is a member, or may become one, can raise the ensemble's epoch.
        let is_member = is_member(core, id);
        let epoch_counts = is_member || may_become_member(core, id, accepted);
        if epoch_counts {
            record_accepted_epoch(core, accepted)?;
        }

        if matches!(&self.phase, Phase::Discovery(discovery) if discovery.has_no_epoch()) {
            return Err(Misbehaved::EpochsUsedUp {
                accepted: core.epochs.accepted(),
            });
        }
        if epoch_counts && self.epoch().is_some_and(|epoch| accepted > epoch) {
            // It accepted the higher epoch of a failed candidate and can never follow this one.
            // ZooKeeper locks such a member out. We step down, so that the next epoch is higher.
            return Ok(RoleOutcome::Over(LinkEnd::RoleOver));
        }

        let learner = Learner {
            truncates_across_epochs: info.protocol_version & crate::TRUNCATES_ACROSS_EPOCHS != 0,
            has_leases: info.protocol_version & LEASES != 0,
            ..Learner::new(id, observer, now)
        };
        self.register(link, learner, out);

        if let Phase::Discovery(discovery) = &mut self.phase {
            let is_voter = is_member && counts_for_epoch(core, id, observer);
            let accepted = if epoch_counts { accepted } else { Epoch(0) };
            discovery.on_introduced(id, is_voter, accepted);
            discovery.choose_epoch(core, now, out);
        }

        self.send_leader_info(core, now, out);
        self.synchronise_waiting(core, now, out);
        Ok(RoleOutcome::Stay)
    }

    /// Makes `link` the learner's only connection. An older one may not have timed out yet.
    fn register(&mut self, link: LinkId, learner: Learner, out: &mut Vec<Output>) {
        self.unidentified.remove(&link);

        let earlier: Vec<LinkId> = self
            .learners
            .iter()
            .filter(|(_, other)| other.id == learner.id)
            .map(|(link, _)| *link)
            .collect();
        for earlier in earlier {
            self.close(earlier, LinkEnd::Replaced, out);
        }

        self.learners.insert(link, learner);
    }

    /// Validates a learner's first packet. Returns its ID, or a new negative one if it sent none.
    fn check_introduction(
        &mut self,
        core: &Core,
        accepted: Epoch,
        info: LearnerInfo,
    ) -> Result<ServerId, Misbehaved> {
        if info.protocol_version < LEARNER_PROTOCOL {
            return Err(Misbehaved::OldProtocol {
                got: info.protocol_version,
            });
        }

        // A learner may already have activated the membership that is still proposed here.
        let ours = core.election.newest_ensemble().version();
        if info.config_version > ours {
            return Err(Misbehaved::ConfigAhead {
                ours,
                got: info.config_version,
            });
        }
        if accepted < Epoch(0) {
            return Err(Misbehaved::BadEpoch { got: accepted });
        }

        let id = info.server.unwrap_or_else(|| {
            let id = ServerId(self.anonymous);
            self.anonymous -= 1;
            id
        });
        if id == core.me() {
            Err(Misbehaved::OurId { id })
        } else {
            Ok(id)
        }
    }

    /// Sends LEADERINFO to all waiting learners, once our own accepted epoch is durable.
    fn send_leader_info(&mut self, core: &Core, now: Millis, out: &mut Vec<Output>) {
        let promised = match &self.phase {
            Phase::Discovery(discovery) => discovery.promised(core),
            Phase::Sync(_) | Phase::Broadcast(_) => self.epoch(),
        };
        let Some(epoch) = promised else { return };

        for (link, learner) in self
            .learners
            .iter_mut()
            .filter(|(_, l)| matches!(l.state, State::Introduced))
        {
            send(
                *link,
                Packet::LeaderInfo {
                    epoch,
                    protocol_version: LEARNER_PROTOCOL,
                },
                out,
            );
            learner.enter(State::EpochSent, now);
            learner.offered_at = now;
        }
    }

    /// Handles a packet after the introduction. The learner's state determines which ones are
    /// valid.
    fn on_learner_packet(
        &mut self,
        core: &mut Core,
        now: Millis,
        link: LinkId,
        packet: &Packet,
        out: &mut Vec<Output>,
    ) -> Result<RoleOutcome, Misbehaved> {
        let learner = self
            .learners
            .get_mut(&link)
            .expect("a packet comes from a known link");
        learner.heard = now;

        match (&mut learner.state, packet) {
            (State::EpochSent, Packet::AckEpoch(ack)) => {
                self.on_ack_epoch(core, now, link, *ack, out)
            }
            (State::EpochSent, other) => Err(unexpected("ACKEPOCH", other)),
            (State::Syncing(_), Packet::Ack { zxid }) => {
                self.on_sync_ack(core, now, link, *zxid, out)
            }
            (State::Syncing(_), other) => Err(unexpected("ACK of NEWLEADER", other)),
            (State::Broadcast(_), Packet::Ack { zxid }) => self.on_ack(core, now, link, *zxid, out),
            (State::Synced, Packet::Ack { zxid }) if zxid.counter() != 0 => {
                self.on_ack(core, now, link, *zxid, out)
            }
            (State::Broadcast(progress), Packet::Ping { .. }) => {
                // The response may have been delayed, so it is evidence only for the time at which
                // our PING was sent.
                if let Some(sent) = progress.on_ping()? {
                    learner.on_timed_ping(sent);
                    self.update_led_at(core, now);
                }
                self.check_confirmation(core, out);
                Ok(RoleOutcome::Stay)
            }
            (State::Broadcast(_), other) => Err(unexpected("ACK or PING", other)),
            (_, other) => Err(unexpected("no packet before the leader's response", other)),
        }
    }

    /// Counts an ACKEPOCH (QP037), and steps down if the voter is ahead. A repeated promise (epoch
    /// -1) does not count, nor does a server that reports no history, which may have lost data. A
    /// server that only needs a snapshot does count.
    fn on_ack_epoch(
        &mut self,
        core: &mut Core,
        now: Millis,
        link: LinkId,
        ack: AckEpoch,
        out: &mut Vec<Output>,
    ) -> Result<RoleOutcome, Misbehaved> {
        if let Phase::Discovery(discovery) = &self.phase {
            check_history(
                discovery.epoch().expect("LEADERINFO was sent in an epoch"),
                ack,
            )?;
        }

        let learner = self.learners.get_mut(&link).expect("a learner");
        learner.enter(
            State::EpochAcked {
                last: ack.last_zxid,
            },
            now,
        );
        // ACKEPOCH responds to LEADERINFO, so the learner followed us when that was sent.
        learner.followed_at = learner.followed_at.or(Some(learner.offered_at));
        let id = learner.id;
        let observer = learner.observer;

        if let Phase::Discovery(discovery) = &mut self.phase
            && let Some(current) = ack.current_epoch
            && counts_for_epoch(core, id, observer)
            && core.quorums().is_voter(id)
        {
            // Each committed transaction is on a quorum, which overlaps the one that promises. If
            // none of these voters is ahead of us, our history therefore has them all.
            let end = ack.end_of_history();
            if discovery::is_ahead((current, end.unwrap_or(Zxid::NONE)), self.initial_history) {
                return Ok(RoleOutcome::Over(LinkEnd::RoleOver));
            }
            if end.is_some() {
                discovery.on_promise(id);
            }
        }

        self.advance(core, now, out);
        self.synchronise_waiting(core, now, out);
        Ok(RoleOutcome::Stay)
    }

    /// The ACK of NEWLEADER, or an earlier ACK of a proposal, which ZooKeeper 3.8.0 sends (BG009).
    fn on_sync_ack(
        &mut self,
        core: &mut Core,
        now: Millis,
        link: LinkId,
        zxid: Zxid,
        out: &mut Vec<Output>,
    ) -> Result<RoleOutcome, Misbehaved> {
        let epoch = self.epoch().expect("NEWLEADER was sent in an epoch");
        if zxid.counter() != 0 {
            return self.on_ack(core, now, link, zxid, out);
        }
        if zxid.epoch() != epoch {
            return Err(Misbehaved::OtherEpoch {
                agreed: epoch,
                got: zxid.epoch(),
            });
        }

        let learner = self.learners.get_mut(&link).expect("a learner");
        learner.enter(State::Synced, now);
        let id = learner.id;
        let observer = learner.observer;

        match &mut self.phase {
            Phase::Discovery(_) => unreachable!("NEWLEADER is sent in synchronisation"),
            Phase::Sync(establishing) => {
                if counts_for_epoch(core, id, observer) {
                    establishing.acked.add(id);
                }
                self.advance(core, now, out);
            }
            Phase::Broadcast(_) => {
                self.update_led_at(core, now);
                self.send_up_to_date(link, now, out);
                // Its ACKs count from now on, including those that arrived early.
                match self.commit_acked(core, out) {
                    RoleOutcome::Stay => {}
                    verdict => return Ok(verdict),
                }
            }
        }

        self.synchronise_waiting(core, now, out);
        Ok(RoleOutcome::Stay)
    }

    /// One of our epoch writes is durable. Like any voter, this server counts only from then on:
    /// with acceptedEpoch in discovery, and with currentEpoch in synchronisation.
    pub(crate) fn on_epoch_durable(&mut self, core: &mut Core, now: Millis, out: &mut Vec<Output>) {
        match &mut self.phase {
            Phase::Discovery(discovery) => {
                if discovery.promised(core).is_some() {
                    discovery.on_promise(core.me());
                }
                self.send_leader_info(core, now, out);
            }
            Phase::Sync(establishing) => {
                if core.epochs.has_current(establishing.epoch) {
                    establishing.acked.add(core.me());
                }
            }
            Phase::Broadcast(_) => {}
        }

        self.advance(core, now, out);
    }

    /// Enters the next phase if it has a quorum.
    fn advance(&mut self, core: &mut Core, now: Millis, out: &mut Vec<Output>) {
        match &self.phase {
            Phase::Discovery(discovery) => {
                let Some(epoch) = discovery.agreed(core) else {
                    return;
                };
                self.begin_sync(core, now, epoch, out);
            }
            Phase::Sync(establishing) => {
                if establishing.is_done(core) {
                    let epoch = establishing.epoch;
                    self.establish(core, now, epoch, out);
                }
            }
            Phase::Broadcast(_) => {}
        }
    }

    /// A quorum has promised `epoch`: stores it as currentEpoch, and sends our history to the
    /// learners that are waiting.
    fn begin_sync(&mut self, core: &mut Core, now: Millis, epoch: Epoch, out: &mut Vec<Output>) {
        name_first_configuration(core, epoch);
        core.store_current_epoch(epoch, out);

        let acked = core.quorums().count();
        self.phase = Phase::Sync(Establishing {
            epoch,
            since: now,
            acked,
        });

        out.push(Output::Role(RoleChange::Preparing { epoch: Some(epoch) }));
        self.synchronise_waiting(core, now, out);
    }

    /// See [`crate::invariant`].
    pub(crate) fn invariants(&self, core: &Core) {
        let last = core.history.last_logged();
        let Phase::Broadcast(broadcast) = &self.phase else {
            // Primary integrity: nothing is proposed before a quorum has the initial history.
            assert_eq!(
                last,
                self.initial_history.1,
                "the log grew in phase {:?}",
                self.standing()
            );
            return;
        };

        let epoch = broadcast.epoch;
        assert!(
            core.epochs.has_current(epoch) && core.epochs.accepted() == epoch,
            "leading in epoch {epoch:?} with {:?}",
            core.epochs
        );
        assert!(
            last.epoch() <= epoch,
            "{last} was logged by a leader of epoch {epoch:?}"
        );
        assert_eq!(
            core.history.offered(),
            core.committed,
            "offered and committed"
        );
    }
}

/// Whether a learner counts in discovery and synchronisation. An observer does if the proposed
/// membership promotes it: it may not know that yet, and the epoch could not be established without
/// it.
fn counts_for_epoch(core: &Core, learner: ServerId, observer: bool) -> bool {
    !observer || core.election.is_to_vote(learner)
}

/// Whether the active or the proposed membership lists `server`.
fn is_member(core: &Core, server: ServerId) -> bool {
    let is_listed = |membership: &Ensemble| membership.member(server).is_some();
    is_listed(core.election.ensemble()) || core.election.proposed().is_some_and(is_listed)
}

/// A removed server must be able to synchronise before a reconfiguration can add it again.
/// Anonymous learners, whose IDs are negative, cannot be added.
fn may_become_member(core: &Core, server: ServerId, accepted: Epoch) -> bool {
    core.settings.reconfig_enabled && server.0 >= 0 && accepted <= core.epochs.plausible_max()
}

/// Remembers a learner's accepted epoch beyond this role, so that the next epoch that this server
/// chooses exceeds it.
fn record_accepted_epoch(core: &mut Core, accepted: Epoch) -> Result<(), Misbehaved> {
    let at_most = core.epochs.plausible_max();
    if accepted > at_most {
        return Err(Misbehaved::EpochFar {
            at_most,
            got: accepted,
        });
    }

    core.promised_elsewhere = core.promised_elsewhere.max(accepted);
    Ok(())
}

/// A server that promises an epoch for the first time cannot have a history from it or a later one.
/// Rejecting that claim keeps it from ending the role.
fn check_history(promised: Epoch, ack: AckEpoch) -> Result<(), Misbehaved> {
    let Some(current) = ack.current_epoch else {
        return Ok(());
    };

    let newest = ack
        .end_of_history()
        .map_or(current, |end| end.epoch().max(current));
    if newest >= promised {
        Err(Misbehaved::HistoryAhead {
            promised,
            got: newest,
        })
    } else {
        Ok(())
    }
}

/// The first membership gets the zxid of the first NEWLEADER as its version, so that it takes
/// precedence over any that were never established (QP044, ZOOKEEPER-1783).
fn name_first_configuration(core: &mut Core, epoch: Epoch) {
    let active = core.election.ensemble();
    let is_first = active.version() == Zxid::ZERO
        && core
            .election
            .last_seen()
            .is_none_or(|seen: &Ensemble| seen.version() == Zxid::ZERO);

    if is_first {
        let mut named = active.clone();
        named.set_version(Zxid::new(epoch, 0));
        core.note_configuration(named);
    }
}

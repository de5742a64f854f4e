//! The learner role, from dialling the leader until the link is lost.
//!
//! Each phase is a struct with the state that is valid in it. Observers share discovery and
//! synchronisation, and then use [`crate::observer`] instead of [`broadcast`]. Any error ends the
//! role and starts an election (QP045).

mod broadcast;
mod discovery;
mod suspicion;
mod sync;
#[cfg(test)]
mod tests;

use oxkeeper_proto::quorum::Packet;
use oxkeeper_proto::txn::is_refusal;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use crate::core::{Core, RoleOutcome};
use crate::disk::RoleGeneration;
use crate::input::LinkId;
use crate::misbehaved::{Misbehaved, unexpected};
use crate::observer::Inform;
use crate::output::{LinkEnd, Output, RoleChange};
use crate::report;

use broadcast::Broadcast;
use discovery::Discovery;
use suspicion::{Suspicion, VoterState};
use sync::{Sync, Synced};

#[derive(Clone, Debug)]
pub(crate) struct Follower {
    leader: ServerId,
    /// The server at the other end of the link: the leader or an observer master.
    source: ServerId,
    /// The observer master has been queried for its leader, and has not responded yet.
    awaits_master: bool,
    observer: bool,
    /// The time of the leader's last packet, or of the dial.
    heard: Millis,
    /// See [`crate::Event::LeaderResponded`].
    responded_at: Millis,
    /// Reset by every packet from the leader.
    suspicion: Suspicion,
    /// See [`Follower::epoch_began`].
    epoch_began: Option<Zxid>,
    /// Set when a reconfiguration changes this server's role or leader.
    switch: Option<RoleSwitch>,
    phase: Phase,
}

/// Lets the client that requested a reconfiguration get its response before the role ends.
const RESPONSE_TIME: Millis = Millis(1);

/// Lets the next leader learn of its role before its learners connect. Otherwise it closes their
/// connections, and they hold an election.
const SUCCESSION_TIME: Millis = Millis(20);

/// A pending change of role after a reconfiguration.
#[derive(Clone, Copy, Debug)]
struct RoleSwitch {
    at: Millis,
    /// The designated leader, or `None` for an election.
    leader: Option<ServerId>,
}

#[derive(Clone, Debug)]
enum Phase {
    Dialling,
    Discovery(Discovery),
    Sync(Sync),
    Broadcast(Broadcast),
    Inform(Inform),
}

impl Follower {
    pub(crate) fn begin(
        now: Millis,
        leader: ServerId,
        source: ServerId,
        observer: bool,
        out: &mut Vec<Output>,
    ) -> Follower {
        let follower = Follower {
            leader,
            source,
            awaits_master: false,
            observer,
            heard: now,
            responded_at: now,
            suspicion: Suspicion::default(),
            epoch_began: None,
            switch: None,
            phase: Phase::Dialling,
        };

        out.push(Output::Role(follower.role_change(false)));
        out.push(Output::DialLeader { leader: source });
        follower
    }

    fn role_change(&self, serving: bool) -> RoleChange {
        let leader = self.leader;
        if self.observer {
            RoleChange::Observing { leader, serving }
        } else {
            RoleChange::Following { leader, serving }
        }
    }

    pub(crate) fn leader(&self) -> ServerId {
        self.leader
    }

    pub(crate) fn source(&self) -> ServerId {
        self.source
    }

    /// ⟨epoch, 0⟩ after a SNAP, to be reported until the first proposal. After a DIFF, a learner
    /// reports its last transaction instead (OB016, ZooKeeper's `Learner.syncWithLeader`).
    pub(crate) fn epoch_began(&self) -> Option<Zxid> {
        self.epoch_began
    }

    pub(crate) fn link(&self) -> Option<LinkId> {
        match &self.phase {
            Phase::Dialling => None,
            Phase::Discovery(discovery) => Some(discovery.link()),
            Phase::Sync(sync) => Some(sync.link()),
            Phase::Broadcast(broadcast) => Some(broadcast.link()),
            Phase::Inform(inform) => Some(inform.link()),
        }
    }

    pub(crate) fn epoch(&self) -> Option<Epoch> {
        match &self.phase {
            Phase::Dialling => None,
            Phase::Discovery(discovery) => discovery.epoch(),
            Phase::Sync(sync) => Some(sync.epoch()),
            Phase::Broadcast(broadcast) => Some(broadcast.epoch()),
            Phase::Inform(inform) => Some(inform.epoch()),
        }
    }

    /// Whether it has sent ACKEPOCH, and waits for DIFF, TRUNC or SNAP.
    pub(crate) fn awaits_plan(&self) -> bool {
        matches!(&self.phase, Phase::Sync(sync) if sync.awaits_plan())
    }

    pub(crate) fn serves(&self) -> bool {
        matches!(self.phase, Phase::Broadcast(_) | Phase::Inform(_))
    }

    pub(crate) fn serves_as_observer(&self) -> bool {
        matches!(self.phase, Phase::Inform(_))
    }

    pub(crate) fn is_switching(&self) -> bool {
        self.switch.is_some()
    }

    pub(crate) fn standing(&self) -> report::Standing {
        let phase = match self.phase {
            Phase::Dialling | Phase::Discovery(_) => report::Phase::Discovery,
            Phase::Sync(_) => report::Phase::Synchronisation,
            Phase::Broadcast(_) | Phase::Inform(_) => report::Phase::Broadcast,
        };

        if self.observer {
            report::Standing::Observing(phase)
        } else {
            report::Standing::Following(phase)
        }
    }

    /// Sends FOLLOWERINFO or OBSERVERINFO (QP032).
    pub(crate) fn on_connected(
        &mut self,
        core: &Core,
        now: Millis,
        link: LinkId,
        out: &mut Vec<Output>,
    ) {
        if !matches!(self.phase, Phase::Dialling) {
            out.push(Output::CloseLink {
                link,
                why: LinkEnd::RoleOver,
            });
            return;
        }

        self.heard = now;
        self.phase = Phase::Discovery(Discovery::begin(core, link, self.observer, out));
    }

    /// Passes a packet from the leader to the current phase. An error ends the role.
    pub(crate) fn on_packet(
        &mut self,
        core: &mut Core,
        now: Millis,
        packet: Packet,
        out: &mut Vec<Output>,
    ) -> Result<(), LinkEnd> {
        self.heard = now;
        self.suspicion.reset();

        let designated_leader = match &packet {
            Packet::CommitAndActivate { leader, .. } | Packet::InformAndActivate { leader, .. } => {
                Some(*leader)
            }
            _ => None,
        };

        match &mut self.phase {
            Phase::Dialling => unreachable!("a packet without a link"),
            // The replica responds to PINGs, from UPTODATE on.
            _ if matches!(packet, Packet::Ping { .. }) => {}
            Phase::Discovery(discovery) => {
                discovery.on_packet(core, &packet, out)?;
                self.query_master(core, out);
                self.finish_discovery(core, out);
            }
            Phase::Sync(sync) => {
                if let Some(synced) = sync.on_packet(core, packet, out)? {
                    self.serve(core, now, synced, out);
                }
                return Ok(());
            }
            Phase::Broadcast(broadcast) => broadcast.on_packet(core, packet, out)?,
            Phase::Inform(inform) => inform.on_packet(core, packet, out)?,
        }

        if let Some(leader) = designated_leader {
            self.on_new_members(core, now, leader);
        }
        Ok(())
    }

    /// An epoch write is durable, and with it all earlier requests.
    pub(crate) fn on_epoch_durable(
        &mut self,
        core: &mut Core,
        now: Millis,
        requested_by: RoleGeneration,
        out: &mut Vec<Output>,
    ) {
        self.finish_discovery(core, out);
        let Phase::Sync(sync) = &mut self.phase else {
            return;
        };

        // An earlier role's write does not show that this role's history is durable.
        let is_ours = requested_by == core.generation;
        if is_ours && sync.on_epoch_durable(core, out) {
            self.heard = now;
        }
    }

    /// `zxids`, which this role appended, are durable.
    pub(crate) fn on_logged(&mut self, zxids: &[Zxid], out: &mut Vec<Output>) {
        if let Phase::Broadcast(broadcast) = &self.phase {
            broadcast.on_logged(zxids, out);
        }
    }

    /// The snapshot has been received but is not installed yet.
    pub(crate) fn on_snapshot_received(
        &mut self,
        core: &mut Core,
        out: &mut Vec<Output>,
    ) -> Result<(), LinkEnd> {
        match &mut self.phase {
            Phase::Sync(sync) => sync.on_snapshot_received(core, out),
            phase => unreachable!("snapshots are received in synchronisation only: {phase:?}"),
        }
        Ok(())
    }

    /// The truncation or installation is complete. Processes the packets that were held meanwhile.
    pub(crate) fn on_state_replaced(
        &mut self,
        core: &mut Core,
        now: Millis,
        last: Zxid,
        out: &mut Vec<Output>,
    ) -> Result<(), LinkEnd> {
        let Phase::Sync(sync) = &mut self.phase else {
            unreachable!(
                "the state is replaced in synchronisation only: {:?}",
                self.phase
            )
        };

        self.heard = now;
        for packet in sync.on_state_replaced(last) {
            if matches!(packet, Packet::Ping { .. }) {
                continue;
            }

            let Phase::Sync(sync) = &mut self.phase else {
                return Err(unexpected("nothing before the ACK of NEWLEADER", &packet).into());
            };
            if let Some(synced) = sync.on_packet(core, packet, out)? {
                self.serve(core, now, synced, out);
            }
        }

        Ok(())
    }

    /// Ends the role if a switch is due or the leader has timed out. Otherwise probes the voters if
    /// that is due.
    pub(crate) fn on_tick(
        &mut self,
        core: &Core,
        now: Millis,
        out: &mut Vec<Output>,
    ) -> RoleOutcome {
        if let Some(RoleSwitch { leader, .. }) = self.switch.filter(|switch| switch.at <= now) {
            return leader.map_or(RoleOutcome::Over(LinkEnd::RoleOver), RoleOutcome::Succeeded);
        }
        if self.silent_at(core).is_some_and(|at| at <= now) {
            return RoleOutcome::Over(LinkEnd::Silent);
        }

        if self.next_probe_at(core).is_some_and(|at| at <= now) {
            self.suspicion.probed(now);
            core.election.ask(|voter| voter != self.leader, out);
        }

        RoleOutcome::Stay
    }

    /// When [`Follower::on_tick`] is next due.
    pub(crate) fn next_deadline(&self, core: &Core) -> Millis {
        let switch_at = self.switch.map(|switch| switch.at);
        let next = [switch_at, self.silent_at(core), self.next_probe_at(core)]
            .into_iter()
            .flatten()
            .min();
        next.unwrap_or(Millis(i64::MAX))
    }

    /// When to query the other voters about a silent leader: after the usual suspicion time or the
    /// limit that the replica has set, whichever is shorter.
    ///
    /// Learners synchronise independently, so probing makes sense only in broadcast.
    fn next_probe_at(&self, core: &Core) -> Option<Millis> {
        let usual = (core.leaves_early || self.observer).then(|| core.suspicion_time());
        let silence = usual
            .into_iter()
            .chain(core.suspicion_limit)
            .min()
            .filter(|_| self.serves())?;

        Some(
            self.suspicion
                .next_probe_at(core, self.heard.max(self.responded_at) + silence),
        )
    }

    pub(crate) fn on_leader_responded(&mut self, now: Millis) {
        self.responded_at = now;
        self.suspicion.reset();
    }

    /// Whether `voter` is being probed: about a silent leader, or as the observer master.
    pub(crate) fn is_probing(&self, voter: ServerId) -> bool {
        let suspects_leader = voter != self.leader && self.suspicion.has_probed();
        suspects_leader || (voter == self.source && self.awaits_master)
    }

    /// Queries the observer master for its leader, which no quorum packet names.
    ///
    /// An observer is not notified of changed votes, so its election can end with a candidate that
    /// has lost. That candidate would refuse the observer, but a master serves it anyway.
    fn query_master(&mut self, core: &Core, out: &mut Vec<Output>) {
        if self.source != self.leader {
            self.awaits_master = true;
            core.election.ask(|voter| voter == self.source, out);
        }
    }

    /// A voter reports that it follows `leader` in `epoch`. Only the master's first such report
    /// counts, because its vote in the next election carries this epoch too.
    pub(crate) fn on_leader_named(&mut self, from: ServerId, leader: ServerId, epoch: Epoch) {
        if self.awaits_master && from == self.source && self.epoch() == Some(epoch) {
            self.awaits_master = false;
            self.leader = leader;
        }
    }

    /// Whether this server has elected `leader`, and is not synchronising yet.
    pub(crate) fn is_joining(&self, leader: ServerId) -> bool {
        leader == self.leader && matches!(self.phase, Phase::Dialling | Phase::Discovery(_))
    }

    /// Handles a voter's election notification, which names `leader`. Ends the role if a quorum has
    /// lost our leader.
    pub(crate) fn on_peer_state(
        &mut self,
        core: &Core,
        now: Millis,
        from: ServerId,
        is_looking: bool,
        leader: ServerId,
    ) -> RoleOutcome {
        let state = if is_looking {
            VoterState::Looking
        } else if leader == self.leader {
            VoterState::WithOurLeader
        } else {
            VoterState::WithOtherLeader
        };
        self.suspicion.record(core, now, from, state);

        if self.suspicion.is_confirmed(core) && self.serves() {
            RoleOutcome::Over(LinkEnd::Unheard)
        } else {
            RoleOutcome::Stay
        }
    }

    /// When the leader times out (QP006, QP098). `None` while a snapshot is received, which the I/O
    /// layer monitors, or installed.
    pub(crate) fn silent_at(&self, core: &Core) -> Option<Millis> {
        match &self.phase {
            Phase::Dialling | Phase::Discovery(_) => Some(self.heard + core.init_time()),
            Phase::Sync(sync) => sync.timeout(core).map(|timeout| self.heard + timeout),
            Phase::Broadcast(_) | Phase::Inform(_) => Some(self.heard + core.sync_time()),
        }
    }

    /// Sends ACKEPOCH and enters synchronisation once the promise is durable.
    fn finish_discovery(&mut self, core: &Core, out: &mut Vec<Output>) {
        if let Phase::Discovery(discovery) = &mut self.phase
            && let Some(sync) = discovery.finish(core, self.observer, out)
        {
            self.phase = Phase::Sync(sync);
        }
    }

    /// A reconfiguration has committed, and may change this server's role or leader (ZooKeeper's
    /// `QuorumPeer.processReconfig`).
    fn on_new_members(&mut self, core: &mut Core, now: Millis, leader: ServerId) {
        core.activate_configuration(core.committed);

        let changes_role = leader != self.leader || core.election.observes() != self.observer;
        if core.settings.reconfig_enabled && changes_role {
            let pause = if leader == core.me() {
                RESPONSE_TIME
            } else {
                SUCCESSION_TIME
            };
            self.switch = Some(RoleSwitch {
                at: now + pause,
                leader: Some(leader),
            });
        }
    }

    /// Activates the membership from NEWLEADER. Returns true if that ends this role.
    fn accept_members(&mut self, core: &mut Core, now: Millis, epoch: Epoch) -> bool {
        // The epoch is established, which commits every membership up to its start.
        core.activate_configuration(core.committed.max(Zxid::new(epoch, 0)));
        if !core.settings.reconfig_enabled {
            return false;
        }

        let leader_votes = core.quorums().is_voter(self.leader);
        let keeps_role = leader_votes && core.election.observes() == self.observer;
        if !keeps_role {
            self.switch = Some(RoleSwitch {
                at: now,
                leader: leader_votes.then_some(self.leader),
            });
        }
        !keeps_role
    }

    /// UPTODATE: delivers the history and enters phase 3.
    fn serve(&mut self, core: &mut Core, now: Millis, synced: Synced, out: &mut Vec<Output>) {
        core.deliver(synced.ready, out);
        core.election.set_peer_epoch(synced.epoch);
        if self.accept_members(core, now, synced.epoch) {
            return;
        }

        let activated = synced.backlog.activated();
        self.epoch_began = synced
            .backlog
            .follows_snapshot()
            .then_some(Zxid::new(synced.epoch, 0));
        out.push(Output::Role(self.role_change(true)));

        self.phase = if self.observer {
            Phase::Inform(Inform::begin(core, synced, out))
        } else {
            Phase::Broadcast(Broadcast::begin(core, synced, out))
        };

        if let Some(leader) = activated {
            self.on_new_members(core, now, leader);
        }
    }

    /// See [`crate::invariant`].
    pub(crate) fn invariants(&self, core: &Core) {
        match &self.phase {
            Phase::Broadcast(broadcast) => broadcast.invariants(core),
            Phase::Inform(inform) => inform.invariants(core),
            Phase::Dialling | Phase::Discovery(_) | Phase::Sync(_) => {}
        }
    }
}

pub(crate) use sync::Synced as SyncedHistory;

/// Whether a proposal is a failed write that reuses a zxid. ZooKeeper 3.9.0 to 3.9.6 propose a
/// malformed request under the previous zxid, or ⟨e, 0⟩. It changes nothing and is skipped. It must
/// not be acknowledged, because the leader would count the ACK for the earlier transaction.
pub(crate) fn repeats_zxid(zxid: Zxid, txn: &[u8], last: Zxid) -> bool {
    is_refusal(txn) && (zxid == last || (zxid.counter() == 0 && zxid > last))
}

/// A proposal must directly follow the last one, and must not be from a later epoch than the
/// leader's.
pub(crate) fn check_follows(zxid: Zxid, last: Zxid, epoch: Epoch) -> Result<(), Misbehaved> {
    if !zxid.follows(last) || zxid.counter() == 0 {
        return Err(Misbehaved::Gap { last, got: zxid });
    }

    if zxid.epoch() > epoch {
        Err(Misbehaved::LaterEpoch {
            agreed: epoch,
            got: zxid,
        })
    } else {
        Ok(())
    }
}

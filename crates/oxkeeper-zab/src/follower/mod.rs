//! A server that follows or observes a leader, from the dial to the loss of the link.
//!
//! Owns the link, the clock that says when the leader has been silent for too long ([`doubt`]: or for others, too), and the passage from
//! phase to phase; each phase is a struct that holds what is valid in it. Observers go through the same discovery and synchronisation, then
//! [`crate::observer`] takes the place of [`broadcast`]. Must not know how the leader was chosen, nor what comes after the
//! role: whatever goes wrong ends it (QP045, back to LOOKING).

mod broadcast;
mod discovery;
mod doubt;
mod sync;
#[cfg(test)]
mod tests;

use oxkeeper_proto::quorum::Packet;
use oxkeeper_proto::txn::is_refusal;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

use crate::core::{Core, Verdict};
use crate::disk::Reign;
use crate::input::LinkId;
use crate::misbehaved::{Misbehaved, unexpected};
use crate::observer::Inform;
use crate::output::{LinkEnd, Output, RoleChange};
use crate::report;

use broadcast::Broadcast;
use discovery::Discovery;
use doubt::Doubt;
use sync::{Sync, Synced};

#[derive(Clone, Debug)]
pub(crate) struct Follower {
    leader: ServerId,
    /// The server at the other end of the link: the leader or an observer master.
    source: ServerId,
    observer: bool,
    /// When the leader was heard from last, or the dial began.
    heard: Millis,
    /// Since then.
    doubt: Doubt,
    /// See [`Follower::epoch_began`].
    epoch_began: Option<Zxid>,
    /// The members have changed, and with them our part or the leader.
    parting: Option<Parting>,
    phase: Phase,
}

/// Whoever asked here for a new list of members has its answer before the role ends.
const ANSWER_TIME: Millis = Millis(1);
/// The next leader has heard that it leads before others come to it. One that has not closes their connections, and they elect.
const SUCCESSION_TIME: Millis = Millis(20);

/// The end of a role that a new list of members brings.
#[derive(Clone, Copy, Debug)]
struct Parting {
    at: Millis,
    /// Who leads by that list; `None`: an election is to tell.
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
    pub fn begin(now: Millis, leader: ServerId, source: ServerId, observer: bool, out: &mut Vec<Output>) -> Follower {
        let follower = Follower {
            leader,
            source,
            observer,
            heard: now,
            doubt: Doubt::default(),
            epoch_began: None,
            parting: None,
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

    pub fn leader(&self) -> ServerId {
        self.leader
    }
    pub fn source(&self) -> ServerId {
        self.source
    }
    /// With the leader's own state, of a snapshot, goes the zxid that it shows before the first proposal of its epoch. Whoever has
    /// come there by transactions shows the last of them (OB016, reference `Learner.syncWithLeader`).
    pub fn epoch_began(&self) -> Option<Zxid> {
        self.epoch_began
    }
    pub fn link(&self) -> Option<LinkId> {
        match &self.phase {
            Phase::Dialling => None,
            Phase::Discovery(discovery) => Some(discovery.link()),
            Phase::Sync(sync) => Some(sync.link()),
            Phase::Broadcast(broadcast) => Some(broadcast.link()),
            Phase::Inform(inform) => Some(inform.link()),
        }
    }
    pub fn epoch(&self) -> Option<Epoch> {
        match &self.phase {
            Phase::Dialling => None,
            Phase::Discovery(discovery) => discovery.epoch(),
            Phase::Sync(sync) => Some(sync.epoch()),
            Phase::Broadcast(broadcast) => Some(broadcast.epoch()),
            Phase::Inform(inform) => Some(inform.epoch()),
        }
    }
    pub fn serves(&self) -> bool {
        matches!(self.phase, Phase::Broadcast(_) | Phase::Inform(_))
    }
    pub fn standing(&self) -> report::Standing {
        let phase = match self.phase {
            Phase::Dialling | Phase::Discovery(_) => report::Phase::Discovery,
            Phase::Sync(_) => report::Phase::Synchronisation,
            Phase::Broadcast(_) | Phase::Inform(_) => report::Phase::Broadcast,
        };
        if self.observer { report::Standing::Observing(phase) } else { report::Standing::Following(phase) }
    }

    /// The dial succeeded: introduce ourselves (QP032).
    pub fn on_connected(&mut self, core: &Core, now: Millis, link: LinkId, out: &mut Vec<Output>) {
        if !matches!(self.phase, Phase::Dialling) {
            out.push(Output::CloseLink { link, why: LinkEnd::RoleOver });
            return;
        }
        self.heard = now;
        self.phase = Phase::Discovery(Discovery::begin(core, link, self.observer, out));
    }

    pub fn on_packet(
        &mut self,
        core: &mut Core,
        now: Millis,
        packet: Packet,
        out: &mut Vec<Output>,
    ) -> Result<(), LinkEnd> {
        self.heard = now;
        self.doubt = Doubt::default();
        let activates = match &packet {
            Packet::CommitAndActivate { leader, .. } | Packet::InformAndActivate { leader, .. } => Some(*leader),
            _ => None,
        };
        match &mut self.phase {
            Phase::Dialling => unreachable!("a packet without a link"),
            // The replica answers PINGs, from UPTODATE on.
            _ if matches!(packet, Packet::Ping { .. }) => {}
            Phase::Discovery(discovery) => {
                discovery.on_packet(core, &packet, out)?;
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
        if let Some(leader) = activates {
            self.on_new_members(core, now, leader);
        }
        Ok(())
    }

    /// An epoch is on disk, or the history that was put in place before it.
    pub fn on_epoch_durable(&mut self, core: &mut Core, now: Millis, asked_by: Reign, out: &mut Vec<Output>) {
        self.finish_discovery(core, out);
        let Phase::Sync(sync) = &mut self.phase else { return };
        let is_ours = asked_by == core.reign;
        if is_ours && sync.on_epoch_durable(core, out) {
            self.heard = now;
        }
    }

    /// These were appended by this role, and are on disk.
    pub fn on_logged(&mut self, zxids: &[Zxid], out: &mut Vec<Output>) {
        if let Phase::Broadcast(broadcast) = &self.phase {
            broadcast.on_logged(zxids, out);
        }
    }

    /// The leader's snapshot is there, and nowhere on disk yet.
    pub fn on_snapshot_received(&mut self, core: &mut Core, out: &mut Vec<Output>) -> Result<(), LinkEnd> {
        match &mut self.phase {
            Phase::Sync(sync) => sync.on_snapshot_received(core, out),
            phase => unreachable!("snapshots are received in synchronisation only: {phase:?}"),
        }
        Ok(())
    }

    /// The tree and the log are the ones that the leader wanted: go on with what has come meanwhile.
    pub fn on_state_replaced(
        &mut self,
        core: &mut Core,
        now: Millis,
        last: Zxid,
        out: &mut Vec<Output>,
    ) -> Result<(), LinkEnd> {
        let Phase::Sync(sync) = &mut self.phase else {
            unreachable!("the state is replaced in synchronisation only: {:?}", self.phase)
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

    pub fn on_tick(&mut self, core: &Core, now: Millis, out: &mut Vec<Output>) -> Verdict {
        if let Some(Parting { leader, .. }) = self.parting.filter(|parting| parting.at <= now) {
            return leader.map_or(Verdict::Over(LinkEnd::RoleOver), Verdict::Succeeded);
        }
        if self.silent_at(core).is_some_and(|at| at <= now) {
            return Verdict::Over(LinkEnd::Silent);
        }
        if self.asks_at(core).is_some_and(|at| at <= now) {
            self.doubt.asked(now);
            core.election.ask(|voter| voter != self.leader, out);
        }
        Verdict::Stay
    }

    /// When [`Follower::on_tick`] has something to do.
    pub fn next_deadline(&self, core: &Core) -> Millis {
        let parts = self.parting.map(|parting| parting.at);
        let next = [parts, self.silent_at(core), self.asks_at(core)].into_iter().flatten().min();
        next.unwrap_or(Millis(i64::MAX))
    }

    /// Before broadcast there is nobody else to ask: each learner is synchronised by itself.
    fn asks_at(&self, core: &Core) -> Option<Millis> {
        self.serves().then(|| self.doubt.asks_at(core, self.heard))
    }

    /// A voter has told whether it looks for a leader, or whom it follows.
    pub fn on_word(&mut self, core: &Core, from: ServerId, is_looking: bool, leader: ServerId) -> Verdict {
        let is_with_leader = !is_looking && leader == self.leader;
        let is_unheard = self.doubt.on_word(core, from, is_with_leader);
        if is_unheard && self.serves() { Verdict::Over(LinkEnd::Unheard) } else { Verdict::Stay }
    }

    /// When the leader has been silent for too long (QP006, QP098). `None` while the edge reads a snapshot: it watches the
    /// stream, and only it knows whether the state is still going to change.
    pub fn silent_at(&self, core: &Core) -> Option<Millis> {
        match &self.phase {
            Phase::Dialling | Phase::Discovery(_) => Some(self.heard + core.init_time()),
            Phase::Sync(sync) => sync.patience(core).map(|patience| self.heard + patience),
            Phase::Broadcast(_) | Phase::Inform(_) => Some(self.heard + core.sync_time()),
        }
    }

    /// ACKEPOCH may leave as soon as the promise is on disk, and this server is in synchronisation then.
    fn finish_discovery(&mut self, core: &Core, out: &mut Vec<Output>) {
        if let Phase::Discovery(discovery) = &mut self.phase
            && let Some(sync) = discovery.finish(core, self.observer, out)
        {
            self.phase = Phase::Sync(sync);
        }
    }

    /// A list of members is committed. Our part by it may be another one, or somebody else leads (reference
    /// `QuorumPeer.processReconfig`).
    fn on_new_members(&mut self, core: &mut Core, now: Millis, leader: ServerId) {
        core.activate_configuration(core.committed);
        if core.options.reconfig_enabled && (leader != self.leader || core.election.observes() != self.observer) {
            let pause = if leader == core.me() { ANSWER_TIME } else { SUCCESSION_TIME };
            self.parting = Some(Parting { at: now + pause, leader: Some(leader) });
        }
    }

    /// The list that came with NEWLEADER counts. True where it leaves us no place in this role.
    fn accept_members(&mut self, core: &mut Core, now: Millis, epoch: Epoch) -> bool {
        core.activate_configuration(core.committed.max(Zxid::new(epoch, 0)));
        if !core.options.reconfig_enabled {
            return false;
        }
        let leads = core.quorums().is_voter(self.leader);
        let has_place = leads && core.election.observes() == self.observer;
        if !has_place {
            self.parting = Some(Parting { at: now, leader: Some(self.leader).filter(|_| leads) });
        }
        !has_place
    }

    /// UPTODATE: clients may be served (paper: deliver, then phase 3).
    fn serve(&mut self, core: &mut Core, now: Millis, synced: Synced, out: &mut Vec<Output>) {
        core.deliver(synced.ready, out);
        core.election.set_peer_epoch(synced.epoch);
        if self.accept_members(core, now, synced.epoch) {
            return;
        }
        let activated = synced.backlog.activated();
        self.epoch_began = synced.backlog.is_behind_snapshot().then_some(Zxid::new(synced.epoch, 0));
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
    pub fn invariants(&self, core: &Core) {
        match &self.phase {
            Phase::Broadcast(broadcast) => broadcast.invariants(core),
            Phase::Inform(inform) => inform.invariants(core),
            Phase::Dialling | Phase::Discovery(_) | Phase::Sync(_) => {}
        }
    }
}

pub(crate) use sync::Synced as SyncedHistory;

/// Whether a proposal is a refused write without a zxid of its own: leaders of releases 3.9.0 to 3.9.5 propose a request that they
/// cannot read under the last zxid that was given out, ⟨e, 0⟩ where none was. It changes nothing and is passed over. It is not
/// acknowledged: such a leader would commit it in the place of the transaction whose zxid it has.
pub(crate) fn repeats_zxid(zxid: Zxid, txn: &[u8], last: Zxid) -> bool {
    is_refusal(txn) && (zxid == last || (zxid.counter() == 0 && zxid > last))
}

/// What is checked of every transaction that is proposed: it comes next, and no leader later than ours has made it.
pub(crate) fn check_follows(zxid: Zxid, last: Zxid, epoch: Epoch) -> Result<(), Misbehaved> {
    if !zxid.follows(last) || zxid.counter() == 0 {
        return Err(Misbehaved::Gap { last, got: zxid });
    }
    if zxid.epoch() > epoch { Err(Misbehaved::LaterEpoch { agreed: epoch, got: zxid }) } else { Ok(()) }
}

//! Full disks: while the leader or a quorum is short of space, writes that add data are refused.
//!
//! Followers report a full disk to the leader, and the leader notifies its learners when it refuses growth. They then
//! refuse it themselves, because a refusal by the leader is a transaction, and a client that retries in a loop would
//! use up the reserve with those. A peer without the capability flag counts as having room.

use crate::consensus::Consensus;
use crate::output::Outputs;
use crate::step::Step;
use oxkeeper_proto::client::MultiOp;
use oxkeeper_proto::client::keeper::{Write, Writes};
use oxkeeper_proto::extension::capability::DISK_SPACE;
use oxkeeper_proto::extension::message::SpaceReport;
use oxkeeper_proto::quorum::{Forwarded, Packet};
use oxkeeper_types::{Millis, OpCode, ServerId};
use oxkeeper_zab::{LinkId, Zab, ZabReport};
use std::collections::{BTreeMap, BTreeSet};

pub use oxkeeper_proto::extension::message::is_space_packet;

/// Disks tend to fill together, so a full leader waits for its followers' reports before it transfers its role.
const TRANSFER_DELAY: Millis = Millis(500);
const TRANSFER_RETRY: Millis = Millis(5000);

#[derive(Debug, Default)]
pub(crate) struct DiskSpace {
    /// Bytes of transactions that the local disk can still take; `None` if that is unknown.
    room: Option<u64>,
    /// The links that have the capability.
    peers: BTreeMap<LinkId, Peer>,
    /// A learner's leader refuses growth, or a leader has no quorum with room.
    is_ensemble_full: bool,
    transfer_at: Option<Millis>,
}

/// The last report in each direction.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct Peer {
    received_full: bool,
    sent_full: bool,
}

impl DiskSpace {
    pub fn set_room(&mut self, room: Option<u64>) {
        self.room = room;
    }

    pub fn refuses_growth(&self, is_primary: bool) -> bool {
        self.is_ensemble_full || (self.is_full() && is_primary)
    }

    pub fn on_logged(&mut self, bytes: usize) {
        self.room = self.room.map(|room| room.saturating_sub(bytes as u64));
    }

    pub fn on_handshake(&mut self, zab: &Zab, link: LinkId, protocol_version: i32) {
        self.peers.retain(|link, _| zab.has_link(*link));
        if DISK_SPACE.any_in(protocol_version) {
            self.peers.insert(link, Peer::default());
        }
    }

    /// Whether the packet is for [`DiskSpace::on_report`].
    #[inline]
    pub fn accepts(&self, link: LinkId, packet: &Packet) -> bool {
        is_space_packet(packet) && self.peers.contains_key(&link)
    }

    pub fn on_report(&mut self, link: LinkId, request: &Forwarded) -> Result<(), String> {
        let Some(report) = SpaceReport::decode(request) else {
            return Err(format!("disk space report {}: expected 0 or 1", request.xid.0));
        };
        self.peers.entry(link).and_modify(|peer| peer.received_full = report.is_full);
        Ok(())
    }

    /// Decides whether growth is refused, and sends the reports that have changed. Returns the followers with room if it is
    /// time for a full leader to transfer its role.
    pub fn review(&mut self, cx: &mut Step, consensus: &Consensus) -> Option<BTreeSet<ServerId>> {
        self.is_ensemble_full = false;
        let transfer_at = self.transfer_at.take();
        if !self.is_full() && self.peers.values().all(|peer| *peer == Peer::default()) {
            return None;
        }
        let (zab, now) = (consensus.zab(), cx.now.monotonic);
        self.peers.retain(|link, _| zab.has_link(*link));
        if !consensus.is_leading() {
            let link = zab.leader_link().filter(|_| consensus.is_synced())?;
            self.is_ensemble_full = !self.has_room(link);
            self.report(link, self.is_full(), cx.out);
            return None;
        }
        let ZabReport { me, mut learners, .. } = zab.report();
        learners.retain(|learner| learner.synced);
        let with_room: BTreeSet<ServerId> =
            learners.iter().filter(|l| !l.observer && self.has_room(l.link)).map(|l| l.server).collect();
        let has_quorum = zab.quorum_rules().contains_where(|voter| voter == me || with_room.contains(&voter));
        // A quorum that is merely catching up is no reason to refuse.
        self.is_ensemble_full = !has_quorum && learners.iter().any(|l| !l.observer && !self.has_room(l.link));
        for learner in &learners {
            self.report(learner.link, self.is_ensemble_full || self.is_full(), cx.out);
        }
        if !self.is_full() || !zab.quorum_rules().contains(&with_room) {
            return None;
        }
        let due = transfer_at.unwrap_or(now + TRANSFER_DELAY);
        self.transfer_at = Some(if now < due { due } else { now + TRANSFER_RETRY });
        (now >= due).then_some(with_room)
    }

    fn is_full(&self) -> bool {
        self.room == Some(0)
    }

    fn has_room(&self, link: LinkId) -> bool {
        self.peers.get(&link).is_none_or(|peer| !peer.received_full)
    }

    fn report(&mut self, link: LinkId, is_full: bool, out: &mut Outputs) {
        if let Some(peer) = self.peers.get_mut(&link).filter(|peer| peer.sent_full != is_full) {
            peer.sent_full = is_full;
            out.send_packet(link, SpaceReport { is_full }.encode());
        }
    }
}

/// Any update counts, even one that shrinks a node, because it is the log that fills the disk.
pub(crate) fn adds_data(op: OpCode, body: &[u8]) -> bool {
    use OpCode::{Create, Create2, CreateContainer, CreateTtl, Multi, SetAcl, SetData};
    let adds_nothing = |part: &Write| {
        matches!(
            part,
            Write::Standard(MultiOp::Delete(_) | MultiOp::Check(_)) | Write::CheckNotExists(_) | Write::CheckStat(..)
        )
    };
    match op {
        Create | Create2 | CreateContainer | CreateTtl | SetData | SetAcl => true,
        Multi => !Writes::of_multi(body).is_ok_and(|multi| multi.parts.iter().all(adds_nothing)),
        _ => false,
    }
}

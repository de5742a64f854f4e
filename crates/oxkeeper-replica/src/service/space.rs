//! Full disks and full memory: while a quorum is short of either, writes that need more of it are
//! rationed.
//!
//! Followers report a shortage to the leader, and the leader notifies its learners when it refuses
//! growth. They then refuse it themselves, because a refusal by the leader is a transaction, and a
//! client that retries in a loop would use up the reserve with those. A peer without the capability
//! flag counts as having room. A leader that is shorter than a quorum of its followers continues
//! from its reserve, and hands over to one of them.

mod growth;
mod rationing;
mod reserve;

use crate::consensus::Consensus;
use crate::interface::output::Outputs;
use crate::interface::step::Step;
use oxkeeper_proto::extension::capability::DISK_SPACE;
use oxkeeper_proto::quorum::{Forwarded, Packet};
use oxkeeper_tree::Tree;
use oxkeeper_types::{Millis, ServerId, Zxid};
use oxkeeper_zab::{LearnerReport, LinkId, Zab, ZabReport};
use rationing::Baseline;
use reserve::Reserve;
use std::collections::BTreeMap;

pub(crate) use growth::SMALL_WRITE_BYTES;
pub use oxkeeper_proto::extension::message::{Shortage, is_space_packet};
pub(crate) use rationing::SpaceDecision;

/// Members tend to fill together, so an idle leader waits this long for its followers' reports
/// before it hands over.
const TRANSFER_DELAY: Millis = Millis(500);
const TRANSFER_RETRY: Millis = Millis(5000);

/// A member that has handed over, leads again and becomes short again within this time keeps the
/// leadership.
const TRANSFER_COOLDOWN: Millis = Millis(300_000);

/// For a member without a memory limit.
const DEFAULT_MEMORY_RESERVE: u64 = 1 << 20;

/// For this long, a new leader assumes that a voter that has not joined yet has room.
const JOIN_GRACE: Millis = Millis(1000);

/// The most memory that a leader's tree may need while it hands over.
pub const fn memory_ceiling(budget: u64) -> u64 {
    budget.saturating_add(budget / 32)
}

/// Members with the same limit differ a little in their watches and connections, which is no reason
/// to hand over.
const fn handover_threshold(budget: u64) -> u64 {
    budget.saturating_add(budget / 128)
}

#[derive(Debug)]
pub(crate) struct Space {
    /// Bytes of transactions that the local disk can still take; the maximum if that is unknown.
    disk_room: u64,
    /// Bytes of transactions since a shortage of disk space began.
    logged: u64,
    disk_reserve: Reserve,
    memory_reserve: Reserve,
    baseline: Baseline,
    memory_budget: Option<u64>,
    is_memory_full: bool,
    is_above_ceiling: bool,
    /// The links that have the capability.
    peers: BTreeMap<LinkId, Peer>,
    /// What this member refuses: the leader's decision.
    decided: Shortage,
    handover: Option<Handover>,
    /// When this member last tried to hand over.
    handed_over_at: Option<Millis>,
    /// Since when this member itself has been short.
    short_since: Option<Millis>,
}

/// A peer has reported an unknown kind of shortage.
#[derive(Debug, thiserror::Error)]
#[error("disk space report {0}: expected 0 or 1")]
pub(crate) struct InvalidReport(i32);

/// The last report in each direction.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct Peer {
    received: Shortage,
    sent: Shortage,
}

/// A leader transfer that is planned because the leader is short.
#[derive(Debug)]
struct Handover {
    due: Millis,
    /// A follower that acknowledges a later proposal has already reported a shortage that it
    /// shares. `None` after an attempt.
    short_at: Option<Zxid>,
}

impl Handover {
    /// Whether the delay has passed, or a quorum of `successors` has shown that it has room by
    /// acknowledging a proposal after `short_at`.
    fn is_due(&self, now: Millis, zab: &Zab, successors: &[LearnerReport]) -> bool {
        if now >= self.due {
            return true;
        }

        let later = self
            .short_at
            .and_then(Zxid::next)
            .filter(|zxid| *zxid <= zab.last_logged());
        later.is_some_and(|zxid| {
            form_quorum(zab, successors, |learner| {
                zab.has_acknowledged(learner.link, zxid)
            })
        })
    }
}

/// Whether the `followers` for which `is_ready` holds are a quorum.
fn form_quorum(
    zab: &Zab,
    followers: &[LearnerReport],
    is_ready: impl Fn(&LearnerReport) -> bool,
) -> bool {
    zab.quorum_rules().contains_where(|voter| {
        followers
            .iter()
            .any(|follower| follower.server == voter && is_ready(follower))
    })
}

impl Space {
    pub(crate) fn new() -> Space {
        Space {
            disk_room: u64::MAX,
            logged: 0,
            disk_reserve: Reserve::default(),
            memory_reserve: Reserve::new(DEFAULT_MEMORY_RESERVE),
            baseline: Baseline::Unset,
            memory_budget: None,
            is_memory_full: false,
            is_above_ceiling: false,
            peers: BTreeMap::new(),
            decided: Shortage::None,
            handover: None,
            handed_over_at: None,
            short_since: None,
        }
    }

    /// This begins each batch of inputs, so it also refills the reserves after a shortage.
    pub(crate) fn set_disk_room(&mut self, room: Option<u64>, is_standalone: bool) {
        self.disk_room = room.unwrap_or(u64::MAX);

        let rations_disk = if is_standalone {
            self.disk_room == 0
        } else {
            self.decided == Shortage::Disk
        };
        if !rations_disk {
            self.logged = 0;
        }
        if !self.is_memory_full && self.decided == Shortage::None {
            self.baseline = Baseline::Unset;
        }
    }

    pub(crate) fn set_disk_reserve(&mut self, bytes: u64) {
        self.disk_reserve.size = bytes;
    }

    pub(crate) fn set_memory_reserve(&mut self, bytes: u64) {
        self.memory_reserve.size = bytes;
    }

    pub(crate) fn set_memory_budget(&mut self, budget: Option<u64>, tree: &Tree) {
        self.memory_budget = budget;
        self.is_memory_full = false;
        self.is_above_ceiling = false;
        self.measure(tree);
    }

    /// Call this when the tree has changed. Returns whether its memory has become full, or has room
    /// again.
    #[inline]
    pub(crate) fn measure(&mut self, tree: &Tree) -> bool {
        let Some(budget) = self.memory_budget else {
            return false;
        };

        let needed = tree.memory().needed();
        self.is_above_ceiling = needed >= memory_ceiling(budget);
        let was_full = std::mem::replace(&mut self.is_memory_full, needed >= budget);
        was_full != self.is_memory_full
    }

    /// For which shortage this server's clients are refused.
    #[inline]
    pub(crate) fn refusal(&self, is_standalone: bool, is_primary: bool) -> Shortage {
        if is_standalone {
            self.own()
        } else if is_primary && self.is_above_ceiling {
            // Unlike a disk, memory cannot wait for room.
            self.decided.max(Shortage::Memory)
        } else {
            self.decided
        }
    }

    pub(crate) fn on_logged(&mut self, bytes: usize) {
        self.disk_room = self.disk_room.saturating_sub(bytes as u64);
        self.logged += bytes as u64;
    }

    pub(crate) fn on_handshake(&mut self, zab: &Zab, link: LinkId, protocol_version: i32) {
        self.peers.retain(|link, _| zab.has_link(*link));
        if DISK_SPACE.any_in(protocol_version) {
            self.peers.insert(link, Peer::default());
        }
    }

    /// Whether the packet is for [`Space::on_report`].
    #[inline]
    pub(crate) fn accepts(&self, link: LinkId, packet: &Packet) -> bool {
        is_space_packet(packet) && self.peers.contains_key(&link)
    }

    pub(crate) fn on_report(
        &mut self,
        link: LinkId,
        request: &Forwarded,
    ) -> Result<(), InvalidReport> {
        let shortage = Shortage::decode(request).ok_or(InvalidReport(request.xid.0))?;

        self.peers
            .entry(link)
            .and_modify(|peer| peer.received = shortage);
        Ok(())
    }

    /// Decides what is refused, and sends the reports that have changed. Returns the followers that
    /// could take over, if it is time for a short leader to hand over.
    pub(crate) fn review(&mut self, cx: &mut Step, consensus: &Consensus) -> Option<Vec<ServerId>> {
        // Each review starts afresh. The timers are put back only if they still apply.
        self.decided = Shortage::None;
        let own = self.own();
        let handover = self.handover.take();
        let short_since = self.short_since.take();
        let all_have_room =
            own == Shortage::None && self.peers.values().all(|peer| *peer == Peer::default());
        if all_have_room {
            return None;
        }

        let zab = consensus.zab();
        let now = cx.now.monotonic;
        self.short_since = (own != Shortage::None).then(|| short_since.unwrap_or(now));
        self.peers.retain(|link, _| zab.has_link(*link));

        let Some(leading_since) = consensus.leading_since() else {
            // A learner adopts its leader's decision, and reports its own shortage.
            let link = zab.leader_link().filter(|_| consensus.is_synced())?;
            self.decided = self.reported_by(link);
            self.report(link, own, cx.out);
            return None;
        };

        let ZabReport {
            me, mut learners, ..
        } = zab.report();
        learners.retain(|learner| learner.synced);
        let is_new_leader = now < leading_since + JOIN_GRACE;
        self.decided = self.quorum_shortage(zab, me, &learners, is_new_leader);
        if self.is_taking_turns(leading_since, now) {
            self.decided = self.decided.max(own);
        }
        for learner in &learners {
            self.report(learner.link, self.refusal(false, true), cx.out);
        }

        let mut successors = learners;
        successors
            .retain(|learner| !learner.observer && self.reported_by(learner.link) <= self.decided);
        if !self.should_hand_over(cx.tree, zab, &successors) {
            return None;
        }

        let handover = handover.unwrap_or(Handover {
            due: now + TRANSFER_DELAY,
            short_at: Some(zab.last_logged()),
        });
        if !handover.is_due(now, zab, &successors) {
            self.handover = Some(handover);
            return None;
        }

        self.handover = Some(Handover {
            due: now + TRANSFER_RETRY,
            short_at: None,
        });
        self.handed_over_at = Some(now);
        let mut candidates = Vec::from_iter(successors.iter().map(|learner| learner.server));
        candidates.sort_unstable();
        Some(candidates)
    }

    /// The mildest shortage that some quorum of voters does not exceed. For three voters that
    /// report `None`, `Memory` and `Disk`, that is `Memory`.
    fn quorum_shortage(
        &self,
        zab: &Zab,
        me: ServerId,
        synced: &[LearnerReport],
        is_new_leader: bool,
    ) -> Shortage {
        let own = self.own();
        let followers = synced.iter().filter(|learner| !learner.observer);
        let mut voters = BTreeMap::from_iter(
            followers.map(|learner| (learner.server, self.reported_by(learner.link))),
        );
        voters.insert(me, own);

        let has_quorum = |level: &Shortage| {
            zab.quorum_rules().contains_where(|voter| {
                voters
                    .get(&voter)
                    .map_or(is_new_leader, |reported| reported <= level)
            })
        };

        // A quorum that is merely catching up is no reason to refuse.
        let worst = voters.values().copied().max().unwrap_or(own);
        [Shortage::None, Shortage::Memory]
            .into_iter()
            .find(has_quorum)
            .unwrap_or(worst)
    }

    /// Whether this leader has clearly less room than `successors`, and they form a quorum without
    /// it.
    fn should_hand_over(&self, tree: &Tree, zab: &Zab, successors: &[LearnerReport]) -> bool {
        let own = self.own();
        let is_barely_full = own == Shortage::Memory
            && self
                .memory_budget
                .is_some_and(|budget| tree.memory().needed() < handover_threshold(budget));

        own > self.decided && !is_barely_full && form_quorum(zab, successors, |_| true)
    }

    /// Whether the leadership has come back because the members fill up in turn, so that handing
    /// over again would gain nothing.
    fn is_taking_turns(&self, leading_since: Millis, now: Millis) -> bool {
        let has_come_back = self
            .handed_over_at
            .is_some_and(|at| at < leading_since && now < at + TRANSFER_COOLDOWN);
        has_come_back && self.short_since.is_some_and(|since| since >= leading_since)
    }

    /// This member's own shortage. A full disk takes precedence.
    #[inline]
    fn own(&self) -> Shortage {
        match (self.disk_room, self.is_memory_full) {
            (0, _) => Shortage::Disk,
            (_, true) => Shortage::Memory,
            _ => Shortage::None,
        }
    }

    fn reported_by(&self, link: LinkId) -> Shortage {
        self.peers
            .get(&link)
            .map_or(Shortage::None, |peer| peer.received)
    }

    /// Sends `shortage` to a peer that has the capability, unless that was the last report to it.
    fn report(&mut self, link: LinkId, shortage: Shortage, out: &mut Outputs) {
        if let Some(peer) = self
            .peers
            .get_mut(&link)
            .filter(|peer| peer.sent != shortage)
        {
            peer.sent = shortage;
            out.send_packet(link, shortage.encode());
        }
    }
}

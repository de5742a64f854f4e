//! The ten Zab invariants, named as in ZooKeeper's TLA+ specification, and related protocol rules.
//!
//! | Rule | Violated when |
//! |---|---|
//! | Leadership1 | two servers are established leaders of one epoch |
//! | Leadership2 | a server other than the epoch's leader broadcasts a transaction |
//! | PrefixConsistency | what a serving server has applied is not a prefix of the committed sequence |
//! | Integrity | a delivered or logged transaction was never broadcast, or had other bytes |
//! | Agreement | trees differ at one zxid, or from the model |
//! | TotalOrder | a server delivers a transaction that others have skipped |
//! | LocalPrimaryOrder | an epoch's transactions have a gap |
//! | GlobalPrimaryOrder | a transaction is delivered after one of a later epoch |
//! | PrimaryIntegrity | an established leader lacks a delivered transaction of an earlier epoch |
//! | ShouldNotBeTriggered | a production assertion fails (`run`) |
//! | SilentDisk | a server keeps its role although its disk has hung for longer than `syncLimit` |
//! | EpochWithHistory | a server has stored a currentEpoch without the transactions delivered before that epoch |
//! | CommitWithQuorum | a leader commits without a quorum of ACKs, or does not commit with one |
//! | MajorityOfMembers | a delivered transaction or an established epoch is not on a majority of disks (`majority`) |
//! | ActivatesMembers | COMMITANDACTIVATE or INFORMANDACTIVATE names a transaction that is not a reconfiguration |
//! | Accused | a server closes a correct member's link for a protocol violation |
//! | PersistBeforeSend | a packet promises something that is not yet durable |

use super::{Broadcast, Checks, Leadership};
use crate::host::Running;
use crate::machine::Pace;
use crate::swarm::RunOptions;
use bytes::Bytes;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_replica::output::Mode;
use oxkeeper_types::{Epoch, Millis, OpCode, Zxid};
use oxkeeper_zab::quorum::Quorums;
use oxkeeper_zab::{LinkEnd, RoleChange, ZabReport};
use std::sync::atomic::Ordering::Relaxed;

fn serves(mode: Mode) -> bool {
    matches!(
        mode,
        Mode::Standalone | Mode::Leader | Mode::Follower | Mode::Observer
    )
}

impl Checks {
    /// A server has recovered to `last`, with `logged` in its log.
    pub fn on_start(&mut self, h: usize, last: Zxid, logged: &[Zxid]) {
        // No uncommitted transaction may remain before a committed one.
        let known = logged
            .iter()
            .rfind(|zxid| self.committed.contains_key(zxid))
            .copied()
            .unwrap_or(Zxid::ZERO);
        let foreign = |zxid: &&Zxid| **zxid < known && !self.committed.contains_key(zxid);
        if let Some(zxid) = logged.iter().find(foreign) {
            let text = format!(
                "server {} begins at {last} and has {zxid} in its log, which was never committed",
                h + 1
            );
            self.fail("Integrity", text);
        }

        self.lives[h] += 1;
        self.forget_transfers(h);
        self.holds[h] = Default::default();
        self.set_tracks_sessions(h, !self.is_ensemble);
        self.learner_queues.retain(|(server, _), _| *server != h);
    }

    /// Elections prefer the later currentEpoch, so it must imply that leader's initial history
    /// (ZOOKEEPER-3911, 4643, 4646).
    fn check_epoch_history(&mut self, h: usize, running: &Running) {
        let durable = running.durable;
        let later_leader = self.leaders.range(Epoch(durable.current.0 + 1)..).next();
        if later_leader.is_some() {
            // A later leader may have delivered transactions that this one never had.
            return;
        }

        let delivered = self
            .model
            .digests
            .range(..Zxid::new(durable.current, 0))
            .next_back()
            .map(|(zxid, _)| *zxid);
        if let Some(delivered) = delivered.filter(|delivered| *delivered > durable.log) {
            let text = format!(
                "server {} has {durable:?} on disk; {delivered} was delivered before that epoch",
                h + 1
            );
            self.fail("EpochWithHistory", text);
        }
    }

    pub fn on_crash(&mut self, h: usize) {
        self.fresh.clear();
        self.elected_at[h] = None;
    }

    /// Whether `zxid` directly follows `before`. A standalone server's counter overflows into the
    /// epoch.
    fn is_successor(&self, before: Zxid, zxid: Zxid) -> bool {
        let counts_on = !self.is_ensemble || zxid.epoch() == before.epoch();
        if counts_on {
            zxid.0 == before.0 + 1
        } else {
            zxid.counter() == 1
        }
    }

    /// A server appends a transaction to its log, as leader or learner.
    pub fn on_append(&mut self, h: usize, running: &Running, zxid: Zxid, txn: &Bytes) {
        let last = running.shadow.last();
        if zxid <= last || !self.is_successor(last, zxid) {
            self.fail(
                "LocalPrimaryOrder",
                format!("server {} logs {zxid} after {last}", h + 1),
            );
        }

        match self.broadcast.get(&zxid) {
            Some(known) if known.txn == *txn => {}
            // A standalone server reuses the zxid of an undelivered transaction that was lost with
            // the page cache.
            Some(_) if !self.is_ensemble && zxid > self.model.last => {
                self.broadcast.insert(
                    zxid,
                    Broadcast {
                        txn: txn.clone(),
                        by: h,
                        at: self.now,
                    },
                );
                self.on_broadcast(h, txn);
            }
            Some(known) => {
                let text = format!(
                    "server {} logs {zxid} with other bytes than server {} broadcast",
                    h + 1,
                    known.by + 1
                );
                self.fail("Integrity", text);
            }
            None => {
                self.broadcast.insert(
                    zxid,
                    Broadcast {
                        txn: txn.clone(),
                        by: h,
                        at: self.now,
                    },
                );
                self.fresh.push(zxid);
                self.on_broadcast(h, txn);
            }
        }
    }

    /// After all outputs of a step, a server that has broadcast must be the leader.
    pub fn end_of_step(&mut self, h: usize) {
        for zxid in std::mem::take(&mut self.fresh) {
            if !self.is_ensemble {
                continue;
            }

            let leader = self.leaders.get(&zxid.epoch());
            if leader.is_none_or(|l| l.by != h || l.life != self.lives[h]) {
                let leader = leader.map(|l| l.by + 1);
                self.fail(
                    "Leadership2",
                    format!(
                        "server {} broadcasts {zxid}, whose leader is {leader:?}",
                        h + 1
                    ),
                );
            }
        }
    }

    /// The established leader of the latest epoch, if it is the same process.
    pub fn last_leader(&self) -> Option<usize> {
        let (_, leader) = self.leaders.last_key_value()?;
        (leader.life == self.lives[leader.by]).then_some(leader.by)
    }

    /// A correct member must not be rejected for a protocol violation. There are two benign cases:
    /// an epoch promised to a leader that failed, and a membership version from the very first
    /// leader that the others lost in a power failure.
    pub fn on_link_end(&mut self, h: usize, reason: &LinkEnd) {
        const BENIGN: [&str; 2] = ["in LEADERINFO", "the learner is ahead of the leader"];
        if let LinkEnd::Misbehaved(how) = reason
            && !self.has_faulty_peers
            && !BENIGN.iter().any(|pattern| how.contains(pattern))
        {
            self.fail(
                "Accused",
                format!("server {} closes the link of another member: {how}", h + 1),
            );
        }
    }

    /// The same check for log messages about malformed packets and snapshots.
    pub fn on_logged(&mut self, h: usize, text: &str) {
        const MALFORMED: [&str; 6] = [
            "malformed handshake",
            "malformed message",
            "malformed packet",
            "cannot be loaded",
            "Missing signature",
            "snapshot is malformed",
        ];
        if !self.has_faulty_peers && MALFORMED.iter().any(|pattern| text.contains(pattern)) {
            self.fail("Accused", format!("server {}: {text}", h + 1));
        }

        if text.contains("its backlog is sent from the log") {
            self.count("backlogs from the log");
        } else if text.contains("smaller than what this server has missed") {
            self.count("lagging members");
        }
    }

    /// Whether this server leads, and others have acknowledged writes under a later leader.
    pub fn is_deposed(&self, h: usize) -> bool {
        let led = self
            .leaders
            .iter()
            .rev()
            .find(|(_, leader)| leader.by == h && leader.life == self.lives[h]);
        let leads = self.is_ensemble && self.session_views[h].tracking_since.is_some();
        leads && led.is_some_and(|(epoch, _)| self.acked_max.epoch() > *epoch)
    }

    /// The server that was elected last and is not established yet, if any.
    pub(crate) fn elected(&self) -> Option<usize> {
        (0..self.elected_at.len())
            .filter(|h| self.elected_at[*h].is_some())
            .max_by_key(|h| self.elected_at[*h])
    }

    /// Measures how long elected servers wait for a quorum that never forms.
    fn note_elected(&mut self, h: usize, role: RoleChange) {
        match role {
            RoleChange::Preparing { .. } => drop(self.elected_at[h].get_or_insert(self.now)),
            RoleChange::Looking => {
                if let Some(since) = self.elected_at[h].take() {
                    self.counts.elected_in_vain_ms += (self.now - since) / 1000;
                }
            }
            _ => self.elected_at[h] = None,
        }
    }

    pub fn on_role(&mut self, h: usize, running: &Running, role: RoleChange) {
        self.note_elected(h, role);
        self.track_leader(h, running, role);
        self.set_tracks_sessions(h, matches!(role, RoleChange::Leading { .. }));

        let RoleChange::Leading { epoch } = role else {
            return;
        };

        self.record_durable(h, running.durable);
        let shadow = &running.shadow;
        self.establish(h, epoch, shadow.last(), |zxid| {
            zxid <= shadow.base || shadow.zxids.binary_search(&zxid).is_ok()
        });

        if running.durable.current != epoch {
            let text = format!(
                "server {} leads epoch {} with currentEpoch {}",
                h + 1,
                epoch.0,
                running.durable.current.0
            );
            self.fail("PersistBeforeSend", text);
        }
    }

    /// A quorum has accepted a leader's history, which ends at `history`. `knows` tests whether it
    /// contains a zxid.
    pub(super) fn establish(
        &mut self,
        h: usize,
        epoch: Epoch,
        history: Zxid,
        knows: impl Fn(Zxid) -> bool,
    ) {
        self.counts.leaders += 1;
        if let Some(other) = self.leaders.get(&epoch) {
            let text = format!(
                "servers {} and {} lead epoch {}",
                other.by + 1,
                h + 1,
                epoch.0
            );
            return self.fail("Leadership1", text);
        }

        // The last ACK can arrive after others have moved to a later epoch, whose transactions this
        // leader need not have.
        let earlier = self.model.digests.range(..Zxid::new(epoch, 0)).next_back();
        let delivered = earlier.map_or(Zxid::ZERO, |(zxid, _)| *zxid);

        if self.leaders.range(epoch..).next().is_none() {
            self.check_epoch_majority(h, epoch);
        }
        self.leaders.insert(
            epoch,
            Leadership {
                by: h,
                life: self.lives[h],
                history,
            },
        );

        if !knows(delivered) {
            let text = format!(
                "server {} leads epoch {} with a history through {history} that lacks \
                 {delivered}, which was delivered",
                h + 1,
                epoch.0
            );
            self.fail("PrimaryIntegrity", text);
        }
    }

    /// A clock leap alone does not make the current disk operation overdue.
    pub fn clock_leaps(&mut self, h: usize, ms: i64) {
        self.clocks[h].leap(ms);
        self.on_rate_ended(i64::from(i32::MAX));
        self.jobs[h].1 = self.jobs[h].1 + Millis(ms);
    }

    /// Checks SilentDisk after one of the server's threads has run.
    pub fn on_woken(&mut self, h: usize, running: &Running, pace: &Pace, options: &RunOptions) {
        // The disk thread also writes `.history`. The limit counts from the first request that
        // waits for it.
        let is_awaited = running.disk_requests > 0 || running.shadow.last() > running.durable.log;
        let now = self.millis(h);
        let since = if is_awaited {
            pace.since.load(Relaxed)
        } else {
            0
        };

        if self.jobs[h].0 != since {
            self.jobs[h] = (since, now);
        }

        let waited = if since == 0 {
            Millis(0)
        } else {
            now - self.jobs[h].1
        };
        let limit = Millis((options.tick_ms * u64::from(options.sync_limit + 1)) as i64);

        // An observer keeps its role, and so does a leader that the quorum needs.
        if running.mode == Mode::Follower && waited > limit {
            let text = format!(
                "server {} is {:?} and its disk has been silent for {} ms",
                h + 1,
                running.mode,
                waited.0
            );
            self.fail("SilentDisk", text);
        }
    }

    pub(crate) fn has_ever_started(&self, h: usize) -> bool {
        self.lives[h] > 0
    }

    /// Checks a packet that a server sends to a peer.
    pub fn on_send(&mut self, h: usize, running: &Running, packet: &Packet) {
        self.record_durable(h, running.durable);

        if let Packet::Snap { zxid } = packet {
            self.on_snapshot_sent(running, *zxid);
        }
        if matches!(packet, Packet::Ack { zxid } if zxid.counter() == 0) {
            self.check_epoch_history(h, running);
        }
        match packet {
            Packet::Ack { zxid } if zxid.counter() != 0 => self.check_no_ack_skipped(h, *zxid),
            Packet::AckEpoch(_) => self.last_acks.retain(|server, _| *server != h),
            _ => {}
        }
        if let Packet::CommitAndActivate { zxid, .. } | Packet::InformAndActivate { zxid, .. } =
            packet
        {
            self.check_is_reconfig(h, *zxid);
            self.check_activation_majority(h, *zxid);
        }

        if let Packet::Ping {
            touched: Some(touched),
            ..
        } = packet
        {
            self.on_sessions_reported(h, touched);
        }
        if let Packet::Revalidate(Revalidate::Answer {
            session,
            valid: true,
        }) = packet
        {
            self.on_revalidated(h, *session);
        }

        self.check_persisted(h, running, packet);
    }

    /// PersistBeforeSend: what this packet promises must be on disk.
    fn check_persisted(&mut self, h: usize, running: &Running, packet: &Packet) {
        let durable = running.durable;
        let broken = match packet {
            Packet::Ack { zxid } if zxid.counter() == 0 => durable.current < zxid.epoch(),
            Packet::Ack { zxid } => durable.log < *zxid,
            Packet::LeaderInfo { epoch, .. } => durable.accepted < *epoch,
            Packet::AckEpoch(ack) => {
                // A supporter that disowns its history claims nothing about its disk.
                // PrimaryIntegrity judges its leader.
                let is_disowned =
                    (ack.current_epoch, ack.kept) == (Some(Epoch(0)), Some(Zxid::ZERO));
                running
                    .offered
                    .is_some_and(|epoch| durable.accepted < epoch)
                    || ack
                        .current_epoch
                        .is_some_and(|epoch| epoch != durable.current && !is_disowned)
            }
            _ => false,
        };

        if broken {
            let text = format!("server {} sends {packet:?} with {durable:?} on disk", h + 1);
            self.fail("PersistBeforeSend", text);
        }
    }

    /// A ZooKeeper leader counts the ACKs of each proposal.
    fn check_no_ack_skipped(&mut self, h: usize, zxid: Zxid) {
        if let Some(previous) = self
            .last_acks
            .insert(h, zxid)
            .filter(|previous| !zxid.follows(*previous))
        {
            self.fail(
                "ForeignPeer",
                format!(
                    "server {} acknowledges {zxid} right after {previous}",
                    h + 1
                ),
            );
        }
    }

    /// ZooKeeper followers parse the activated transaction as a reconfiguration.
    fn check_is_reconfig(&mut self, h: usize, zxid: Zxid) {
        let entry = self
            .broadcast
            .get(&zxid)
            .and_then(|broadcast| TxnEntry::read(&broadcast.txn).ok());
        let is_reconfig = entry.is_some_and(|entry| {
            matches!(
                entry.txn,
                Txn::SetData {
                    op: OpCode::Reconfig,
                    ..
                }
            )
        });
        if !is_reconfig {
            let text = format!(
                "server {} has {zxid} activated, which is not a reconfiguration",
                h + 1
            );
            self.fail("ActivatesMembers", text);
        }
    }

    /// After an ACK, the leader must have committed everything that a quorum of its synced
    /// followers has.
    pub fn on_ack(&mut self, h: usize, running: &Running, zab: &ZabReport, quorums: &Quorums) {
        if !zab.is_established_leader() {
            return;
        }

        let epoch = zab.epoch.unwrap_or_default();
        let synced = zab
            .learners
            .iter()
            .filter(|learner| learner.synced && !learner.observer);
        let mut acked: Vec<_> = synced
            .filter_map(|learner| Some((learner.server, *running.acks.get(&learner.link)?)))
            .chain([(zab.me, running.durable.log)])
            .filter(|(_, acked)| acked.epoch() == epoch && *acked > zab.last_committed)
            .collect();
        acked.sort_unstable_by_key(|(_, acked)| *acked);

        let has = |through| {
            quorums.contains_where(|id| {
                acked
                    .iter()
                    .any(|(server, acked)| *server == id && *acked >= through)
            })
        };
        if let Some((_, through)) = acked.iter().rev().find(|(_, through)| has(*through)) {
            let text = format!(
                "a quorum has {through} on disk, and leader {} has committed {}",
                h + 1,
                zab.last_committed
            );
            self.fail("CommitWithQuorum", text);
        }
    }

    /// Whatever an ACK committed must be durable on a quorum. The leader counts only after its own
    /// sync.
    pub fn on_commit(
        &mut self,
        h: usize,
        running: &Running,
        before: Zxid,
        zab: &ZabReport,
        quorums: &Quorums,
    ) {
        let through = zab.last_committed;
        if through <= before || !zab.is_established_leader() || Some(through.epoch()) != zab.epoch {
            return;
        }

        let acked = |id| {
            let link = zab
                .learners
                .iter()
                .find(|learner| learner.server == id)
                .map(|learner| learner.link);
            link.and_then(|link| running.acks.get(&link))
                .is_some_and(|acked| *acked >= through)
        };
        let has = |id| {
            if id == zab.me {
                running.durable.log >= through
            } else {
                acked(id)
            }
        };

        if !quorums.contains_where(has) {
            let text = format!(
                "leader {} has committed {through}, which no quorum has on disk",
                h + 1
            );
            self.fail("CommitWithQuorum", text);
        }
    }

    /// After every step, treats what a serving server has applied as delivered.
    pub fn observe(&mut self, h: usize, running: &mut Running) {
        if !serves(running.mode) {
            running.observed = None;
            return;
        }

        let (last, digest) = running.applied;
        // A fuzzy ZooKeeper snapshot is ahead of its zxid until the following commits are applied.
        // That can take several steps, during which reads wait.
        let is_behind = running.observed.is_none() && last < self.arrived(h);
        if self.is_mixed && (last == running.shadow.base || is_behind) {
            // This server may be the first to deliver the snapshot's transactions.
            if self.last_txn(last) > self.model.last && !is_behind && self.sent.contains_key(&last)
            {
                self.deliver(h, running, last);
            }
            return;
        }

        let last = self.last_txn(last);
        if running.observed == Some(last) {
            return;
        }

        self.record_durable(h, running.durable);
        if last > self.model.last {
            self.deliver(h, running, last);
        }

        let applied = running
            .observed
            .filter(|from| from.epoch() == last.epoch())
            .map_or(0, |from| last.0 - from.0);
        self.counts.full_batches += u64::from(applied == self.apply_batch_max);

        self.counts.trees_compared += 1;
        match self.model.digests.get(&last) {
            Some(expected) if *expected == digest => {}
            Some(expected) => {
                let text = format!(
                    "server {} has the digest {digest:x} at {last}, the model {expected:x}",
                    h + 1
                );
                self.fail("Agreement", text);
            }
            None => {
                let text = format!(
                    "server {} serves at {last}, which was passed over by others",
                    h + 1
                );
                self.fail("TotalOrder", text);
            }
        }

        let from = running.observed.unwrap_or(running.shadow.base);
        let odd = running
            .shadow
            .range(from, last)
            .iter()
            .find(|z| !self.model.digests.contains_key(z));
        if let Some(odd) = odd.copied() {
            self.fail(
                "PrefixConsistency",
                format!(
                    "server {} has applied {odd}, which no other server delivers",
                    h + 1
                ),
            );
        }

        running.observed = Some(last);
    }

    /// The undelivered transactions in a server's history through `last`. A leader can send its
    /// whole history in a snapshot and fail before it is established; another server then delivers
    /// them.
    fn undelivered(&self, running: &Running, last: Zxid) -> Option<Vec<Zxid>> {
        let before = self.model.last;
        let base = running.shadow.base;
        let mut zxids = self.undelivered_within(base)?;
        zxids.extend_from_slice(running.shadow.range(before.max(base), last));
        Some(zxids)
    }

    /// The same for the history before the log: a snapshot, or files that were corrupted during
    /// recovery. `None` if its contents are unknown.
    pub(super) fn undelivered_within(&self, base: Zxid) -> Option<Vec<Zxid>> {
        let before = self.model.last;
        if before >= base {
            return Some(Vec::new());
        }

        let began_with = self.leaders.get(&base.epoch()).map(|leader| leader.history);
        if before.epoch() == base.epoch() || began_with.is_some_and(|history| history <= before) {
            // A history that has one transaction of an epoch has all earlier ones of that epoch.
            let zxids = self
                .broadcast
                .range(Zxid(before.0 + 1)..=base)
                .map(|(zxid, _)| *zxid);
            return Some(zxids.filter(|zxid| zxid.epoch() == base.epoch()).collect());
        }

        let zxids = self.sent.get(&base)?.iter().copied();
        Some(zxids.filter(|zxid| *zxid > before).collect())
    }

    fn on_snapshot_sent(&mut self, running: &Running, zxid: Zxid) {
        if let Some(history) = self.undelivered(running, zxid) {
            self.sent.insert(zxid, history);
        }
    }

    fn deliver(&mut self, h: usize, running: &Running, last: Zxid) {
        let Some(zxids) = self.undelivered(running, last) else {
            let text = format!(
                "server {} delivers {last} from a snapshot at {}",
                h + 1,
                running.shadow.base
            );
            return self.fail("Integrity", text);
        };

        if zxids.last() != Some(&last) {
            return self.fail(
                "Integrity",
                format!("server {} delivers {last}, which is not in its log", h + 1),
            );
        }

        for zxid in zxids {
            self.commit(h, zxid);
        }
    }

    /// Appends a transaction to the committed sequence.
    pub(super) fn commit(&mut self, h: usize, zxid: Zxid) {
        let before = self.model.last;
        if zxid.epoch() < before.epoch() {
            self.fail(
                "GlobalPrimaryOrder",
                format!("server {} delivers {zxid} after {before}", h + 1),
            );
        }
        if !self.is_successor(before, zxid) && self.violation.is_none() {
            self.fail(
                "LocalPrimaryOrder",
                format!("server {} delivers {zxid} after {before}", h + 1),
            );
        }

        let later = self
            .leaders
            .range(Epoch(zxid.epoch().0 + 1)..)
            .find(|(_, l)| l.history < zxid);
        if let Some((epoch, leader)) = later {
            let text = format!(
                "server {} delivers {zxid}; the leader of epoch {} began with a history through {}",
                h + 1,
                epoch.0,
                leader.history
            );
            self.fail("PrimaryIntegrity", text);
        }

        let Some(broadcast) = self.broadcast.get(&zxid) else {
            return self.fail(
                "Integrity",
                format!(
                    "server {} delivers {zxid}, which was never broadcast",
                    h + 1
                ),
            );
        };
        let entry = match TxnEntry::read(&broadcast.txn) {
            Ok(entry) => entry,
            Err(error) => return self.fail("Integrity", format!("{zxid} cannot be read: {error}")),
        };

        self.check_write(&entry, broadcast.at);
        self.check_txn_majority(h, zxid, &entry.txn);
        if let Err(text) = self.model.apply(&entry) {
            self.fail("Model", text);
        }

        match entry.txn {
            Txn::CreateSession { .. } => {
                self.created.insert(entry.header.session, (self.now, zxid));
            }
            Txn::CloseSession { .. } => {
                self.on_session_closed(entry.header.session, entry.header.cxid == 0)
            }
            _ => {}
        }
        self.check_session_order(&entry);
        self.on_lock_txn(&entry);

        self.counts.delivered += 1;
        self.committed.insert(zxid, entry);
    }
}

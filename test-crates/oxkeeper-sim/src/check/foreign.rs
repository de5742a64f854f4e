//! Applies the same rules to simulated ZooKeeper members: their leaders and commits count like
//! ours.

use super::{Broadcast, Checks};
use crate::foreign::Database;
use crate::host::Running;
use bytes::Bytes;
use oxkeeper_types::{Epoch, ServerId, Zxid};
use oxkeeper_zab::quorum::Quorums;
use oxkeeper_zab::{LinkId, ZabReport};

impl Checks {
    pub fn on_foreign_start(&mut self, h: usize) {
        self.lives[h] += 1;
    }

    pub fn on_foreign_leads(&mut self, h: usize, epoch: Epoch, history: &Database) {
        self.counts.foreign_leaders += 1;
        self.has_foreign_led = true;
        self.establish(h, epoch, history.last_logged(), |zxid| history.holds(zxid));
    }

    /// A ZooKeeper member takes over an Oxkeeper server's files. Its snapshot may contain logged
    /// transactions that are not yet delivered.
    pub fn on_files_taken(&mut self, base: Zxid, log: impl Iterator<Item = Zxid>) {
        let before = self.model.last;
        if before < base {
            self.sent
                .entry(base)
                .or_insert_with(|| log.filter(|zxid| before < *zxid && *zxid <= base).collect());
        }
    }

    pub fn on_foreign_proposal(&mut self, h: usize, zxid: Zxid, txn: &Bytes) {
        let leader = self.leaders.get(&zxid.epoch());
        if leader.is_none_or(|leader| leader.by != h || leader.life != self.lives[h]) {
            self.fail(
                "Leadership2",
                format!(
                    "foreign server {} broadcasts {zxid} and does not lead",
                    h + 1
                ),
            );
        }

        if self
            .broadcast
            .insert(
                zxid,
                Broadcast {
                    txn: txn.clone(),
                    by: h,
                    at: self.now,
                },
            )
            .is_some()
        {
            self.fail(
                "Integrity",
                format!(
                    "foreign server {} broadcasts {zxid}, which was broadcast before",
                    h + 1
                ),
            );
        }
    }

    pub fn on_foreign_delivers(&mut self, h: usize, history: &Database, through: Zxid) {
        match self.undelivered_of(history, through) {
            Some(zxids) => zxids.into_iter().for_each(|zxid| self.commit(h, zxid)),
            None => {
                let text = format!(
                    "foreign server {} delivers {through} after a snapshot of {}",
                    h + 1,
                    history.base.zxid
                );
                self.fail("Integrity", text);
            }
        }
    }

    /// An Oxkeeper leader has processed an ACK. Counts it if the commit needed a ZooKeeper member
    /// for its quorum.
    pub fn on_foreign_ack(
        &mut self,
        running: &Running,
        link: LinkId,
        zxid: Zxid,
        zab: &ZabReport,
        quorums: &Quorums,
        is_foreign: impl Fn(ServerId) -> bool,
    ) {
        let by = zab
            .learners
            .iter()
            .find(|learner| learner.link == link && !learner.observer);
        if by.is_none_or(|learner| !is_foreign(learner.server))
            || zxid.counter() == 0
            || zab.last_committed < zxid
        {
            return;
        }

        let has = |id: ServerId| {
            let of = zab.learners.iter().find(|learner| learner.server == id);
            let acked = of.and_then(|learner| running.acks.get(&learner.link));
            id == zab.me && running.durable.log >= zxid || acked.is_some_and(|acked| *acked >= zxid)
        };
        self.counts.foreign_acks_needed +=
            u64::from(!quorums.contains_where(|id| !is_foreign(id) && has(id)));
    }

    /// A ZooKeeper leader sends a fuzzy snapshot that starts at `zxid`.
    pub fn on_foreign_state(&mut self, history: &Database, zxid: Zxid) {
        self.counts.foreign_snapshots += 1;
        if let Some(zxids) = self.undelivered_of(history, zxid) {
            self.sent.insert(zxid, zxids);
        }
    }

    fn undelivered_of(&self, history: &Database, last: Zxid) -> Option<Vec<Zxid>> {
        let before = self.model.last;
        let base = history.base.zxid;
        let mut zxids = self.undelivered_within(base)?;
        let logged = history.log.iter().map(|(zxid, _)| *zxid);
        zxids.extend(logged.filter(|zxid| *zxid > before.max(base) && *zxid <= last));
        Some(zxids)
    }

    /// The last transaction in a state. A ZooKeeper leader starts at ⟨e, 0⟩, which is not a
    /// transaction.
    pub fn last_txn(&self, state: Zxid) -> Zxid {
        if !self.is_ensemble || state.counter() != 0 {
            return state;
        }
        self.model
            .digests
            .range(..=state)
            .next_back()
            .map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }
}

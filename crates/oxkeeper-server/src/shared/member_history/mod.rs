//! This server's `.history` record while it runs, and the status that it reports to its peers.
//!
//! Any thread may change the record. Only the disk thread stores it, ahead of its next batch, so a transaction is never
//! durable before the facts that were known when it was logged.

mod identity;
mod offer;

use crate::shared::history::StorageContext;
use crate::util::lock::lock;
use offer::Offer;
use oxkeeper_machine::sync::atomic::Ordering::{Relaxed, SeqCst};
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicU64};
use oxkeeper_machine::sync::{Mutex, MutexGuard};
use oxkeeper_storage::StorageResult;
use oxkeeper_storage::recovery::decision::{is_pristine, oldest_node};
use oxkeeper_storage::recovery::degraded;
use oxkeeper_storage::recovery::identity::HistoryRecord;
use oxkeeper_tree::Tree;
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::history::{CHECKPOINTS_MAX, HistoryId, Identity, MemberStatus, Position};
use oxkeeper_types::{Epoch, ServerId, Zxid};
use oxkeeper_zab::RoleChange;
use oxkeeper_zab::quorum::Quorums;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::OnceLock;

#[derive(Default)]
pub(crate) struct MemberHistory {
    state: Mutex<MemberState>,
    is_dirty: AtomicBool,
    has_repair: AtomicBool,
    /// Clients are refused until the voters have confirmed this server's digest.
    pub is_withheld: AtomicBool,
    /// The peers hold another history, so this server's data must not be served even read-only.
    pub is_excluded: AtomicBool,
    pub wake_disk: OnceLock<Box<dyn Fn() + Send + Sync>>,
    pub refused_messages: AtomicU64,
    pub divergences: AtomicU64,
    pub copies_kept: AtomicU64,
    /// Why this member does not vote, and the commands that would end that.
    pub advice: Mutex<Option<String>>,
}

impl fmt::Debug for MemberHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberHistory").finish_non_exhaustive()
    }
}

/// How a server discards data that it cannot trust. Both ways end with a snapshot from the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Repair {
    /// The server keeps its vote.
    Resync,
    Degrade,
}

#[derive(Default)]
pub(crate) struct MemberState {
    pub me: ServerId,
    record: HistoryRecord,
    /// Peers rely on a reported identity being durable, so the server reports the stored one.
    stored_identity: Option<Identity>,
    pub quorums: Option<Quorums>,
    members: BTreeSet<ServerId>,
    /// The membership did not come from a `reconfig`.
    is_configured: bool,
    /// The last status of each member; `None` for ZooKeeper and older releases.
    pub peers: BTreeMap<ServerId, Option<MemberStatus>>,
    /// The servers that have connected since this one was elected.
    pub learners: BTreeSet<ServerId>,
    /// What each recent leader has announced, until its epoch becomes the current one.
    offers: BTreeMap<Epoch, Offer>,
    latest_offer: Option<Epoch>,
    pub current_epoch: Epoch,
    /// The epoch whose leader sent the last snapshot.
    pub snapshot_epoch: Option<Epoch>,
    pub leader: Option<ServerId>,
    pub is_serving: bool,
    has_served: bool,
    /// Some peers have not seen the descendant that this leader has started.
    must_announce: bool,
    started_empty: bool,
    /// The operator has replaced the data files, so the record may describe other data.
    is_rolled_back: bool,
    heals: bool,
    is_degraded: bool,
    /// Set until a snapshot has replaced the data.
    pub wants_snapshot: bool,
    /// The reason to store in the `wounded` marker.
    marker: Option<String>,
    repair: Option<Repair>,
}

/// What recovery found.
pub(crate) struct Startup {
    pub record: HistoryRecord,
    pub current_epoch: Epoch,
    pub is_empty: bool,
    pub is_degraded: bool,
    pub is_rolled_back: bool,
    pub heals: bool,
}

impl MemberHistory {
    pub fn start(&self, me: ServerId, startup: Startup) {
        let Startup { record, current_epoch, is_empty, is_degraded, is_rolled_back, heals } = startup;
        *self.state() = MemberState {
            me,
            stored_identity: record.identity,
            record,
            current_epoch,
            started_empty: is_empty,
            is_rolled_back,
            heals,
            is_degraded,
            wants_snapshot: is_degraded,
            ..MemberState::default()
        };
    }

    /// Take the tree's lock first where both are needed.
    pub fn state(&self) -> MutexGuard<'_, MemberState> {
        lock(&self.state)
    }

    /// Runs `change`, and has the disk thread store what it changed.
    pub fn update<T>(&self, change: impl FnOnce(&mut MemberState) -> T) -> T {
        let mut state = self.state();
        let before = state.record.clone();
        let result = change(&mut state);
        let is_dirty = state.record != before || state.marker.is_some();
        self.has_repair.fetch_or(state.repair.is_some(), SeqCst);
        if is_dirty {
            self.is_dirty.store(true, SeqCst);
            drop(state);
            self.wake_disk.get().iter().for_each(|wake| wake());
        }
        result
    }

    /// For the disk thread.
    pub fn store(&self, StorageContext { disk, files, .. }: &StorageContext) -> StorageResult<()> {
        if !self.is_dirty.load(Relaxed) || !self.is_dirty.swap(false, SeqCst) {
            return Ok(());
        }
        let mut state = self.state();
        let (record, marker) = (state.record.clone(), state.marker.take());
        drop(state);
        marker.iter().try_for_each(|why| degraded::mark(&**disk, &files.dirs, why))?;
        record.store(&**disk, &files.dirs)?;
        self.state().stored_identity = record.identity;
        Ok(())
    }

    /// For the core. `carry_out` returns false if it must be called again later.
    #[inline]
    pub fn run_repair(&self, carry_out: impl FnOnce(Repair) -> bool) {
        if !self.has_repair.load(Relaxed) || !self.has_repair.swap(false, SeqCst) {
            return;
        }
        let repair = self.state().repair.take();
        if let Some(repair) = repair.filter(|repair| !carry_out(*repair)) {
            self.update(|state| state.repair = state.repair.or(Some(repair)));
        }
    }

    pub fn id(&self) -> Option<HistoryId> {
        self.state().stored_identity.filter(|identity| identity.confirmed).map(|identity| identity.id)
    }
}

pub(crate) fn position_of(tree: &Tree) -> Position {
    Position { zxid: tree.last_processed(), digest: tree.digest() }
}

impl MemberState {
    /// What this server reports to `peer`.
    pub fn status(&self, tree: &Tree, peer: ServerId) -> MemberStatus {
        let (record, position) = (&self.record, position_of(tree));
        let mut status = MemberStatus::new(record.directory, position);
        status.remembered = record.peers.get(&peer).copied();
        status.identity = self
            .stored_identity
            .map(|identity| Identity { confirmed: identity.confirmed && !self.is_rolled_back, ..identity });
        status.current_epoch = self.current_epoch;
        status.is_empty = match position.zxid {
            Zxid::NONE => self.started_empty,
            zxid => zxid.counter() == 0 && tree.sessions().is_empty() && is_pristine(tree),
        };
        status.oldest_node = oldest_node(tree);
        if !self.is_degraded {
            status.committed = if self.is_serving { position.zxid } else { record.committed };
            status.terms.clone_from(&record.terms);
            let log: Vec<_> = tree.digest_log().map(|(zxid, digest)| Position { zxid, digest }).collect();
            status.checkpoints = log[log.len().saturating_sub(CHECKPOINTS_MAX)..].to_vec();
        }
        (status.is_degraded, status.is_trusted) = (self.is_degraded, record.is_trusted);
        (status.has_served, status.is_serving) = (self.has_served, self.is_serving);
        status.can_abstain = self.can_abstain();
        status
    }

    /// Whether a standalone ZooKeeper may have written the last transactions.
    pub fn is_unverified(&self) -> bool {
        self.record.unverified_after.is_some()
    }

    pub fn is_voter(&self, server: ServerId) -> bool {
        self.quorums.as_ref().is_some_and(|quorums| quorums.is_voter(server))
    }

    pub fn is_quorum(&self, servers: &BTreeSet<ServerId>) -> bool {
        self.quorums.as_ref().is_some_and(|quorums| quorums.contains(servers))
    }

    fn can_abstain(&self) -> bool {
        self.heals && self.is_voter(self.me)
    }

    /// Remembers the directory that `peer` uses; 0 if it reports none.
    pub fn remember(&mut self, peer: ServerId, directory: u64) {
        self.record.peers.insert(peer, directory);
    }

    /// Keeps the evidence against a history that lacks these transactions across a restart.
    pub fn remember_committed(&mut self, committed: Zxid) {
        self.record.committed = self.record.committed.max(committed);
    }

    /// Returns false if that repair is already in progress.
    pub fn request_repair(&mut self, repair: Repair, why: &str) -> bool {
        let repair = if self.can_abstain() { repair } else { Repair::Resync };
        if self.is_degraded || (self.wants_snapshot && repair == Repair::Resync) {
            return false;
        }
        (self.repair, self.wants_snapshot) = (Some(repair), true);
        if repair == Repair::Degrade {
            (self.is_degraded, self.marker) = (true, Some(why.to_owned()));
        }
        true
    }

    /// The tree is not what the terms describe, so they must not justify deleting its files.
    pub fn forget_terms(&mut self) {
        self.record.terms.clear();
    }

    pub fn on_healed(&mut self) {
        self.is_degraded = false;
    }

    pub fn on_membership(&mut self, active: &Ensemble, proposed: Option<&Ensemble>) {
        let quorums = Quorums::new(active, proposed);
        self.members = [active].into_iter().chain(proposed).flat_map(|list| list.members().keys().copied()).collect();
        self.is_configured =
            active.version().counter() == 0 && proposed.is_none_or(|next| next.version().counter() == 0);
        if self.is_serving && !self.is_configured {
            self.record.voters = Quorums::of(active).voters();
            self.record.peers.retain(|peer, _| self.members.contains(peer));
        }
        self.quorums = Some(quorums);
    }

    pub fn on_role(&mut self, role: RoleChange) {
        (self.leader, self.is_serving) = match role {
            RoleChange::Looking => (None, false),
            RoleChange::Preparing { .. } => (Some(self.me), false),
            RoleChange::Leading { .. } => (Some(self.me), true),
            RoleChange::Following { leader, serving } | RoleChange::Observing { leader, serving } => {
                (Some(leader), serving)
            }
        };
        if role == RoleChange::Looking {
            self.learners.clear();
        }
        if self.is_serving {
            (self.has_served, self.record.is_trusted) = (true, true);
            self.record.peers.retain(|peer, _| self.members.contains(peer));
            self.on_established();
        }
    }
}

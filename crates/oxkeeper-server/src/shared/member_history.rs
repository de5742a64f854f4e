//! What the replica's admission has published about this server's data, and its records on their
//! way to the disk.

use crate::util::lock::lock;
use oxkeeper_machine::sync::Mutex;
use oxkeeper_machine::sync::atomic::Ordering::{Relaxed, SeqCst};
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicU64};
use oxkeeper_replica::admission_io::{Condition, Store, When};
use oxkeeper_replica::internal::{OPAQUE_DIRECTORY, STRAY_DIRECTORY};
use oxkeeper_storage::recovery::anchor::Anchor;
use oxkeeper_storage::recovery::identity::HistoryRecord;
use oxkeeper_types::ServerId;
use oxkeeper_types::history::{HistoryId, MemberStatus};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

#[derive(Default)]
pub(crate) struct MemberHistory {
    /// The content of `.history`.
    pub stored: Mutex<Option<HistoryRecord>>,
    /// Held while that file is written, so that readers of `stored` never wait for the disk.
    pub storing: Mutex<()>,
    /// A new log file, which the next write of `.history` records.
    pub new_log: Mutex<Option<Anchor>>,
    unstored: Mutex<VecDeque<Store>>,
    has_unstored: AtomicBool,
    /// What to send with each notification.
    pub status: Mutex<Option<MemberStatus>>,
    /// This field and the next five are those of [`Condition`].
    pub is_withheld: AtomicBool,
    pub is_excluded: AtomicBool,
    pub is_doubtful: AtomicBool,
    pub advice: Mutex<Option<String>>,
    pub opaque: Mutex<BTreeSet<ServerId>>,
    pub present: Mutex<BTreeSet<ServerId>>,
    /// Whether each member was opaque when it was last heard. It outlasts the election connection,
    /// because a member is silent on a new one until the next election.
    last_heard_opaque: Mutex<BTreeMap<ServerId, bool>>,
    /// The leader has reported that this server is more than `syncLimit` behind.
    pub is_lagging: AtomicBool,
    /// The writes that followed this server's snapshot may not have arrived yet.
    pub has_only_snapshot: AtomicBool,
    pub refused_messages: AtomicU64,
    pub divergences: AtomicU64,
    pub possible_losses: AtomicU64,
    pub copies_kept: AtomicU64,
}

impl fmt::Debug for MemberHistory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberHistory").finish_non_exhaustive()
    }
}

impl MemberHistory {
    /// Whether a voter runs ZooKeeper, or did when it was last seen.
    pub(crate) fn has_opaque_voter(&self) -> bool {
        let was_opaque = |record: &HistoryRecord| {
            let mut directories = record.peers.values();
            directories.any(|directory| matches!(*directory, OPAQUE_DIRECTORY | STRAY_DIRECTORY))
        };

        let is_connected = !lock(&self.opaque).is_empty();
        is_connected || lock(&self.stored).as_ref().is_some_and(was_opaque)
    }

    /// Whether `member` ran ZooKeeper when it was last heard. `None` if it has not been heard.
    pub(crate) fn was_opaque(&self, member: ServerId) -> Option<bool> {
        lock(&self.last_heard_opaque).get(&member).copied()
    }

    pub(crate) fn id(&self) -> Option<HistoryId> {
        lock(&self.stored)
            .as_ref()?
            .identity
            .filter(|identity| identity.confirmed)
            .map(|identity| identity.id)
    }

    pub(crate) fn status_for(&self, peer: ServerId) -> Option<MemberStatus> {
        lock(&self.status)
            .as_ref()
            .map(|status| status.for_peer(peer))
    }

    pub(crate) fn publish(&self, condition: Condition) {
        self.is_withheld.store(condition.is_withheld, Relaxed);
        self.is_excluded.store(condition.is_excluded, Relaxed);
        self.is_doubtful.store(condition.is_doubtful, Relaxed);
        *lock(&self.advice) = condition.advice;
        let heard = condition.present.iter();
        lock(&self.last_heard_opaque).extend(heard.map(|id| (*id, condition.opaque.contains(id))));
        *lock(&self.opaque) = condition.opaque;
        *lock(&self.present) = condition.present;
    }

    pub(crate) fn queue(&self, store: Store) {
        lock(&self.unstored).push_back(store);
        self.has_unstored.store(true, SeqCst);
    }

    /// The leading records that wait for no disk request.
    pub(crate) fn take_due(&self) -> Vec<Store> {
        if !self.has_unstored.load(SeqCst) {
            return Vec::new();
        }

        let mut unstored = lock(&self.unstored);
        let count = unstored
            .iter()
            .take_while(|store| store.when == When::Soon)
            .count();
        self.has_unstored.store(count < unstored.len(), SeqCst);
        unstored.drain(..count).collect()
    }

    /// The records up to and including the first that waits for this request.
    pub(crate) fn take_until(&self, is_for_request: impl Fn(When) -> bool) -> Vec<Store> {
        let mut unstored = lock(&self.unstored);
        let count = unstored
            .iter()
            .position(|store| is_for_request(store.when))
            .map_or(0, |at| at + 1);
        unstored.drain(..count).collect()
    }
}

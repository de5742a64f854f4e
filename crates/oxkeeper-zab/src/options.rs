//! The settings of consensus, and the durable state that a server starts with.

use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};

#[allow(deprecated)]
pub use crate::legacy::options::{Features, ZabOptions};

/// Validated settings, with ZooKeeper's defaults.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ZabSettings {
    // ---- membership
    pub me: ServerId,
    /// The active configuration: members, roles, weights and groups, version.
    pub ensemble: Ensemble,
    /// A configuration that was proposed and not activated before the last stop (last seen
    /// verifier), if it differs. Counts with `reconfig_enabled` only.
    pub last_seen: Option<Ensemble>,
    /// If the configured membership has no version: the newest version that this server has been
    /// part of. Older memberships in notifications are ignored.
    pub outdated_before: Zxid,
    /// `reconfigEnabled`: the first membership gets a version, and newer ones are adopted from the
    /// leader or, during an election, from notifications (EL052). Otherwise only the local files
    /// count.
    pub reconfig_enabled: bool,
    /// `oraclePath`: one of two voters may form a quorum alone while the oracle authorises it.
    pub oracle: bool,

    // ---- timing
    /// `tickTime`
    pub tick: Millis,
    /// Ticks: `initLimit`, `syncLimit`.
    pub init_limit: u32,
    pub sync_limit: u32,
    /// `zookeeper.leader.maxTimeToWaitForEpoch`; `None`: off.
    pub epoch_wait_max: Option<Millis>,
    /// Seeds the random pauses. It should differ between processes.
    pub seed: u64,

    // ---- election
    /// `zookeeper.fastleader.minNotificationInterval`, `maxNotificationInterval`
    pub notification_min: Millis,
    pub notification_max: Millis,
    /// How long a quorum of equal votes waits for a better one (ZooKeeper's `finalizeWait`). It
    /// ends early once every reachable voter has voted.
    pub finalize_wait: Millis,

    // ---- synchronisation
    /// `zookeeper.commitLogCount`: committed transactions kept in memory for DIFF.
    pub commit_log_count: usize,
    /// Lowers the limit on the committed transactions that are kept in memory.
    pub history_bytes_max: Option<usize>,
    /// `zookeeper.forceSnapshotSync`
    pub force_snapshot_sync: bool,
    /// `zookeeper.snapshotSizeFactor` < 0 switches synchronisation from the log on disk off.
    pub sync_from_disk: bool,

    // ---- observers
    /// `zookeeper.leader.maxConcurrentSnapSyncs`, `maxConcurrentDiffSyncs` (observers only).
    pub snapshot_syncs_max: u32,
    pub diff_syncs_max: u32,
    /// `observer.election.DelayMs`: the bound of an observer's random pause before an election,
    /// which spreads their reconnections.
    pub observer_election_delay: Millis,
    /// `observerMasterPort`. As a follower, this server accepts observers and keeps this many bytes
    /// of commits in memory for them. As an observer, it may name a follower in
    /// [`crate::Output::DialLeader`], which is to be dialled on that port.
    pub observer_master_bytes: Option<usize>,

    // ---- zxids
    /// `zookeeper.testingonly.initialZxid`: an epoch's counter starts after this. Nonzero only in
    /// tests of the rollover.
    pub counter_initial: u32,
    /// An epoch's last counter, after which a new epoch starts, as in ZooKeeper. Lower only in
    /// tests.
    pub counter_max: u32,
}

impl ZabSettings {
    pub fn new(me: ServerId, ensemble: Ensemble) -> ZabSettings {
        ZabSettings {
            me,
            ensemble,
            last_seen: None,
            outdated_before: Zxid::ZERO,
            tick: Millis(2000),
            init_limit: 10,
            sync_limit: 5,
            notification_min: Millis(200),
            notification_max: Millis(60_000),
            finalize_wait: Millis(200),
            epoch_wait_max: None,
            commit_log_count: 500,
            counter_initial: 0,
            counter_max: 0xffff_fffe,
            force_snapshot_sync: false,
            sync_from_disk: true,
            snapshot_syncs_max: 10,
            diff_syncs_max: 100,
            observer_election_delay: Millis(200),
            seed: 0,
            reconfig_enabled: false,
            oracle: false,
            history_bytes_max: None,
            observer_master_bytes: None,
        }
    }

    /// The configuration that counts alongside the active one, if reconfiguration is enabled.
    pub(crate) fn last_seen(&self) -> Option<Ensemble> {
        self.last_seen.clone().filter(|_| self.reconfig_enabled)
    }
}

/// What recovery found on disk.
#[derive(Clone, Debug)]
pub struct Durable {
    pub accepted_epoch: Epoch,
    pub current_epoch: Epoch,
    /// The last transaction in the log; the tree has it applied. [`Zxid::NONE`] where an empty
    /// database may not be trusted: such a server does not vote for itself (EL036).
    pub last_logged: Zxid,
    /// Synced data is corrupt or missing ([`crate::degraded`]). `last_logged` is then
    /// [`Zxid::NONE`].
    pub is_wounded: bool,
    /// The end of the log, oldest first, contiguous up to `last_logged`: at most
    /// `commit_log_count`, perhaps none.
    pub recent: Vec<(Zxid, TxnBytes)>,
    /// The zxid before the oldest of `recent`; `last_logged` where there are none.
    pub recent_after: Zxid,
}

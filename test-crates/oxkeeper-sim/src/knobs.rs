//! Internal constants and settings that a run randomises, like FoundationDB's knobs: production
//! limits are too large to be reached often.
//!
//! Plain runs use [`Knobs::default`].

use oxkeeper_replica::Options;
use oxkeeper_storage::log::LogOptions;
use oxkeeper_types::Millis;
use oxkeeper_types::internal::Rng;
use oxkeeper_zab::ZabOptions;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Knobs {
    /// Transactions applied per acquisition of the write lock.
    pub apply_batch_max: usize,
    /// Log files: preallocation, zeros written ahead, the limit of unsynced bytes, and the size at
    /// which a file is rolled.
    pub preallocate_bytes: u64,
    pub zero_ahead_bytes: u64,
    pub unsynced_bytes_max: usize,
    pub log_bytes_max: Option<u64>,
    /// Bytes serialised at once from a frozen tree.
    pub image_piece_bytes: usize,
    /// `snapSizeLimitInKb`, in bytes.
    pub snap_size_limit_bytes: Option<u64>,
    /// `forceSnapshotSync`
    pub force_snapshot_sync: bool,
    /// False corresponds to a negative `snapshotSizeFactor`.
    pub sync_from_disk: bool,
    /// `leader.maxConcurrentSnapSyncs` and `maxConcurrentDiffSyncs` are 1.
    pub one_observer_at_once: bool,
    /// `leader.maxTimeToWaitForEpoch`, in milliseconds.
    pub epoch_wait_ms_max: Option<i64>,
    /// `leaderServes`
    pub leader_serves: bool,
    /// `readonlymode.enabled`
    pub read_only: bool,
    /// `dataLogDir` is on a disk of its own.
    pub own_log_disk: bool,
    /// The minimum size of every third request's data, so that transactions span sectors.
    pub data_bytes: usize,
    /// The TCP window.
    pub window_bytes: usize,
    /// The minimum time to sync a snapshot, as for a tree of gigabytes.
    pub snapshot_us: u64,
}

impl Default for Knobs {
    fn default() -> Knobs {
        let log = LogOptions::default();
        let replica = Options::default();
        Knobs {
            apply_batch_max: replica.apply_batch_max,
            preallocate_bytes: 16 << 10,
            zero_ahead_bytes: log.zero_ahead_bytes,
            unsynced_bytes_max: log.unsynced_bytes_max,
            log_bytes_max: None,
            image_piece_bytes: 256 << 10,
            snap_size_limit_bytes: replica.snap_size_limit_bytes,
            force_snapshot_sync: false,
            sync_from_disk: true,
            one_observer_at_once: false,
            epoch_wait_ms_max: None,
            leader_serves: true,
            read_only: false,
            own_log_disk: false,
            data_bytes: 0,
            window_bytes: 256 << 10,
            snapshot_us: 0,
        }
    }
}

impl Knobs {
    /// Each knob changes in only some runs, so that the combinations vary. `hides_leader`: whether
    /// a server other than the leader is sure to serve clients.
    pub fn draw(r: &mut Rng, hides_leader: bool) -> Knobs {
        let usual = Knobs::default();
        let mut changed = |percent: u64| r.chance(percent).then(|| r.draw());

        fn one<T: Copy>(drawn: Option<u64>, from: &[T], usual: T) -> T {
            drawn.map_or(usual, |n| from[n as usize % from.len()])
        }

        Knobs {
            apply_batch_max: one(changed(50), &[1, 2, 7, 40], usual.apply_batch_max),
            preallocate_bytes: one(changed(40), &[0, 4096, 64 << 10], usual.preallocate_bytes),
            zero_ahead_bytes: one(changed(50), &[4096, 8192], usual.zero_ahead_bytes),
            unsynced_bytes_max: one(changed(40), &[2000, 6000], usual.unsynced_bytes_max),
            log_bytes_max: one(
                changed(30),
                &[Some(8000), Some(20_000)],
                usual.log_bytes_max,
            ),
            snap_size_limit_bytes: one(
                changed(30),
                &[Some(3000), Some(30_000), None],
                usual.snap_size_limit_bytes,
            ),
            force_snapshot_sync: changed(15).is_some(),
            sync_from_disk: changed(25).is_none(),
            one_observer_at_once: changed(30).is_some(),
            epoch_wait_ms_max: one(
                changed(20),
                &[Some(200), Some(2000)],
                usual.epoch_wait_ms_max,
            ),
            leader_serves: !(changed(20).is_some() && hides_leader),
            read_only: changed(40).is_some(),
            image_piece_bytes: one(changed(50), &[100, 1000, 5000], usual.image_piece_bytes),
            own_log_disk: changed(30).is_some(),
            snapshot_us: one(
                changed(40),
                &[20_000, 200_000, 1_000_000],
                usual.snapshot_us,
            ),
            data_bytes: one(changed(15), &[4000], usual.data_bytes),
            window_bytes: one(changed(25), &[1000, 5000, 20_000], usual.window_bytes),
        }
    }

    pub fn replica(&self, others: Options) -> Options {
        Options {
            apply_batch_max: self.apply_batch_max,
            snap_size_limit_bytes: self.snap_size_limit_bytes,
            leader_serves: self.leader_serves,
            read_only_enabled: self.read_only,
            ..others
        }
    }

    pub fn zab(&self, others: ZabOptions) -> ZabOptions {
        let observers_max = |usual| if self.one_observer_at_once { 1 } else { usual };
        ZabOptions {
            force_snapshot_sync: self.force_snapshot_sync,
            sync_from_disk: self.sync_from_disk,
            snapshot_syncs_max: observers_max(others.snapshot_syncs_max),
            diff_syncs_max: observers_max(others.diff_syncs_max),
            epoch_wait_max: self.epoch_wait_ms_max.map(Millis),
            ..others
        }
    }

    pub fn log(&self, others: LogOptions) -> LogOptions {
        LogOptions {
            preallocate_bytes: self.preallocate_bytes,
            zero_ahead_bytes: self.zero_ahead_bytes,
            unsynced_bytes_max: self.unsynced_bytes_max,
            file_bytes_max: self.log_bytes_max,
            ..others
        }
    }
}

//! The space thread: measures the volumes, maintains the reserves, decides when the disk is full,
//! and with autopurge frees space before it is. `docs/reference/limits.md` lists the thresholds. It
//! also polls for `oxkeeper resolve`.

use crate::persistence::reserve::{Measurement, Reserves};
use crate::persistence::resolve;
use crate::persistence::snapshot_thread::SnapshotRequests;
use crate::shared::core_queue::CoreQueue;
use crate::shared::history::StorageContext;
use crate::shared::server_state::ServerState;
use crate::util::lock::lock;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::SeqCst;
use oxkeeper_machine::thread::Member;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_replica::Event;
use oxkeeper_storage::names::{SnapshotFile, list_logs};
use oxkeeper_storage::space::{
    Lack, Space, newest_snapshot, pinned_log_bytes, purge_while, purgeable_bytes, snapshot_bytes,
    unfinished_snapshots,
};
use oxkeeper_storage::{Compression, Persister, StorageResult};
use oxkeeper_types::Zxid;
use std::io;
use std::path::Path;

const INTERVAL: Duration = Duration::from_millis(250);

/// The pause after a failed purge.
const BACKOFF: Duration = Duration::from_secs(10);

/// Autopurge acts this many margins before the disk is full.
const LOW_MARGINS: u64 = 5;

/// Starts the thread, and makes `persister` write through the disk of `storage`. Does nothing if
/// the disk does not report its size.
pub(crate) fn start(
    server: Arc<ServerState>,
    storage: StorageContext,
    core: Arc<CoreQueue>,
    (reserves, margin): (Arc<Reserves>, Option<u64>),
    persister: &mut Persister,
) -> io::Result<Option<Member>> {
    let Some(volume) = storage.disk.space(&storage.files.dirs.logs) else {
        return Ok(None);
    };
    persister.fit_to_volume(storage.disk.clone(), volume);

    let mut monitor = Monitor {
        storage,
        core,
        reserves,
        margin,
        is_full: false,
        snapshot_bytes: 0,
        scale: 1.0,
        calibrated: None,
        requests: SnapshotRequests::default(),
        paused_until: Instant::now(),
    };
    // Before the first client, so that a start on a full disk accepts no growth.
    monitor.estimate_snapshot();
    monitor.examine();
    monitor.publish();
    monitor
        .core
        .supervisor
        .clone()
        .spawn("space", move || monitor.run(&server))
        .map(Some)
}

struct Monitor {
    storage: StorageContext,
    core: Arc<CoreQueue>,
    reserves: Arc<Reserves>,
    /// `diskMarginInMb`
    margin: Option<u64>,
    is_full: bool,
    /// The expected size of the next snapshot.
    snapshot_bytes: u64,
    /// Corrects the estimate for compression and ACLs, by the snapshot after `calibrated` finished
    /// ones.
    scale: f64,
    calibrated: Option<u64>,
    requests: SnapshotRequests,
    paused_until: Instant,
}

#[derive(Clone, Copy)]
struct Volume {
    space: Space,
    /// Free, or held by this server.
    available: u64,
    /// The reserve, and the rest of the next snapshot if it goes here.
    set_aside: u64,
    margin: u64,
    can_create: bool,
    lack: Lack,
}

impl Volume {
    /// What is left for growth.
    fn room(&self) -> u64 {
        if self.can_create {
            self.available.saturating_sub(self.set_aside + self.margin)
        } else {
            0
        }
    }

    /// What small writes may take of a full disk. Half of the reserve remains for deletes and
    /// session changes.
    fn write_reserve(&self) -> u64 {
        let half = self.space.reserve() / 2;
        self.available.saturating_sub(half).min(half)
    }

    /// Whether autopurge should act: the room is below a few margins plus another snapshot.
    fn is_low(&self) -> bool {
        self.room() < LOW_MARGINS * self.margin + (self.set_aside - self.space.reserve())
    }

    /// Whether both draw on the same free space. Only a guess, because project quotas share a file
    /// system but not their free space.
    fn is_shared_with(&self, other: &Volume) -> bool {
        let a = self.space;
        let b = other.space;
        (a.volume, a.total) == (b.volume, b.total) && a.free.abs_diff(b.free) <= self.margin / 8
    }
}

impl Monitor {
    fn run(mut self, server: &ServerState) {
        let space = self.core.space.clone();
        while !space.is_stopped() {
            self.estimate_snapshot();
            self.examine();
            if Instant::now() >= self.paused_until
                && let Err(error) = self.reclaim()
            {
                tracing::warn!("cannot free disk space: {error}");
                self.paused_until = Instant::now() + BACKOFF;
            }

            if self.publish() {
                self.core.enqueue(Event::Tick);
            }
            resolve::poll(
                &*self.storage.disk,
                &self.storage.files.dirs,
                server,
                &self.core,
            );
            space.wait(INTERVAL);
        }
    }

    fn newest_snapshot(&self) -> Option<SnapshotFile> {
        newest_snapshot(&*self.storage.disk, &self.storage.files.dirs)
    }

    /// Estimates the next snapshot's size from the tree, corrected by the newest snapshot's real
    /// size.
    fn estimate_snapshot(&mut self) {
        let plain = snapshot_bytes(&self.storage.handover.read().tree) as f64;
        let finished = self.storage.history.snapshots_finished.load(SeqCst);
        let previous = self.calibrated.replace(finished);

        if previous != Some(finished)
            && let Some(newest) = self.newest_snapshot()
        {
            let scale = newest.length as f64 / plain;
            if previous.is_some()
                && newest.zxid.0 == self.storage.history.last_snapshot.load(SeqCst)
            {
                // A small tree's snapshot is mostly headers, which must not be scaled up as it
                // grows.
                self.scale = scale.min(2.0);
            } else if previous.is_none() && newest.compression != Compression::None {
                self.scale = scale.min(1.0);
            }
        }

        self.snapshot_bytes = (plain * self.scale) as u64;
    }

    fn dirs(&self) -> impl Iterator<Item = &Path> {
        let dirs = &self.storage.files.dirs;
        [&*dirs.snapshots]
            .into_iter()
            .chain((!dirs.are_one()).then_some(&*dirs.logs))
    }

    /// Looks for what the free space does not show: inodes, and a quota that has grown.
    fn examine(&self) {
        for dir in self.dirs() {
            self.reserves.hold_inodes(dir);
            if self.volume(dir).is_some_and(|volume| volume.is_low()) {
                self.reserves.probe_quota(dir);
            }
        }
    }

    fn volume(&self, dir: &Path) -> Option<Volume> {
        let disk = &*self.reserves.disk;
        let dirs = &self.storage.files.dirs;
        let Measurement {
            space,
            held,
            can_create,
            lack,
        } = self.reserves.measure(dir)?;

        let snapshot = if dir == dirs.snapshots {
            self.snapshot_bytes
        } else {
            0
        };
        let available = space.free + held;
        let margin = self.margin.unwrap_or(space.margin());
        let mut volume = Volume {
            space,
            available,
            set_aside: space.reserve() + snapshot,
            margin,
            can_create,
            lack,
        };

        // These need a listing, and can only add room.
        if volume.is_low() {
            let written: u64 = unfinished_snapshots(disk, dirs)
                .iter()
                .map(|file| file.length)
                .sum();
            let used = disk
                .used_bytes(dir)
                .map_or(space, |used| space.for_data(used + snapshot));
            volume.set_aside -= written.min(snapshot);
            volume.margin = self.margin.unwrap_or(used.margin());
        }

        Some(volume)
    }

    /// The volumes of the log and of the snapshots, which may be the same.
    fn measure(&self) -> Option<[Volume; 2]> {
        let dirs = &self.storage.files.dirs;
        let data = self.volume(&dirs.snapshots)?;
        let log = if dirs.are_one() {
            data
        } else {
            self.volume(&dirs.logs)?
        };
        Some([log, data])
    }

    /// Measures the volumes, refills the reserves and publishes the room for writes. Returns
    /// whether the disk has become full, or has room again.
    fn publish(&mut self) -> bool {
        let state = &self.core.space;
        let dirs = &self.storage.files.dirs;
        let written = state.written();
        let was_full = state.is_full();
        let Some([log, data]) = self.measure() else {
            return false;
        };

        for (dir, volume) in self.dirs().zip([data, log]) {
            self.reserves.hold(
                dir,
                volume.set_aside,
                volume.space.free.saturating_sub(volume.margin),
            );
        }

        let volumes = [
            ("dataLogDir", &dirs.logs, log),
            ("dataDir", &dirs.snapshots, data),
        ];
        *lock(&state.free) = volumes
            .iter()
            .map(|(key, _, volume)| (*key, volume.space.free))
            .collect();

        // Hysteresis: resuming needs more free space than stopping, so that the state does not
        // flap.
        let is_short =
            |volume: &Volume| volume.room() <= if self.is_full { volume.margin / 2 } else { 0 };
        let short = volumes.into_iter().find(|(.., volume)| is_short(volume));
        let was_short = std::mem::replace(&mut self.is_full, short.is_some());

        // The replica's budget only catches bursts. With some slack, a measurement usually stops
        // the writes first.
        let room = if self.is_full {
            0
        } else {
            log.room() + log.margin / 4
        };

        // A purge can free neither the newest log nor part of an older one.
        let roll_bytes = log.is_low().then(|| {
            let used = self.reserves.disk.used_bytes(&dirs.logs);
            let space = used.map_or(log.space, |used| log.space.for_data(used));
            space.margin()
        });

        state.set_write_reserve(log.write_reserve());
        state.publish(written, room, log.margin / 8, roll_bytes);

        // After publishing, so that the state is in effect when the log announces it.
        match short {
            Some((_, dir, volume)) if !was_short => log_full(dir, volume),
            None if was_short => tracing::info!("the disk has space again"),
            _ => {}
        }
        was_full != state.is_full()
    }

    /// Purges if autopurge is on. A full server writes a snapshot even without it, so that
    /// `cleanup` can remove the logs.
    fn reclaim(&mut self) -> StorageResult<()> {
        let StorageContext {
            disk,
            files,
            history,
            ..
        } = &self.storage;
        let may_purge = files
            .purge_interval
            .is_some_and(|interval| !interval.is_zero());
        let is_low = || {
            self.measure()
                .is_some_and(|volumes| volumes.iter().any(Volume::is_low))
        };

        if !(may_purge || self.is_full)
            || !is_low()
            || !unfinished_snapshots(&**disk, &files.dirs).is_empty()
        {
            return Ok(());
        }

        // Older files are worth keeping unless their removal makes a difference.
        let bytes = if may_purge {
            purgeable_bytes(&**disk, &files.dirs)?
        } else {
            0
        };
        let helps =
            |volume: &Volume| volume.is_low() && (bytes >= volume.margin / 4 || !volume.can_create);
        if bytes > 0
            && self
                .measure()
                .is_some_and(|volumes| volumes.iter().any(helps))
        {
            let _files = history.own_files();
            let log = &mut |path: &Path| {
                tracing::info!("removing {}: the disk is nearly full", path.display())
            };
            purge_while(&**disk, &files.dirs, &is_low, log)?;
        }

        if self.would_snapshot_help()? {
            self.requests.send(&self.storage.history, &self.core);
        }
        Ok(())
    }

    /// Whether a new snapshot fits, and would let a purge free enough of a volume that is low.
    fn would_snapshot_help(&self) -> StorageResult<bool> {
        let Some([log, data]) = self.measure() else {
            return Ok(false);
        };

        let newest = self.newest_snapshot();
        let applied = self.storage.handover.read().tree.last_processed();
        let (newest_zxid, newest_bytes) =
            newest.map_or((Zxid::NONE, 0), |file| (file.zxid, file.length));
        let fits = data.available >= self.snapshot_bytes + data.space.reserve() / 2;
        if applied <= newest_zxid || !fits {
            return Ok(false);
        }

        let logs = if log.is_low() || log.is_shared_with(&data) {
            self.pinned_log_bytes()?
        } else {
            0
        };

        // What a purge could then remove must exceed the new snapshot by half a margin.
        let worthwhile = self.snapshot_bytes + data.margin / 2;
        if log.is_shared_with(&data) {
            return Ok((log.is_low() || data.is_low()) && logs + newest_bytes >= worthwhile);
        }

        let helps_log = logs >= log.margin / 2;
        let helps_data = data.is_low() && newest_bytes >= worthwhile;
        Ok(helps_log || helps_data)
    }

    /// Includes the newest log if only a snapshot can roll it.
    fn pinned_log_bytes(&self) -> StorageResult<u64> {
        let disk = &*self.storage.disk;
        let dirs = &self.storage.files.dirs;
        let finished = pinned_log_bytes(disk, dirs)?;
        if !lock(&self.storage.history.needed).is_at_log_limit() {
            return Ok(finished);
        }

        let newest = list_logs(disk, &dirs.logs)?.pop();
        Ok(finished + newest.map_or(0, |log| log.length))
    }
}

fn log_full(dir: &Path, volume: Volume) {
    let left = volume.available >> 10;
    let needed = (volume.set_aside + volume.margin) >> 10;
    let detail = match volume.can_create {
        true => format!(
            "{left} KiB are left, and {needed} KiB are needed for the next snapshot, deletes and \
             session changes"
        ),
        false => "no file can be created".to_owned(),
    };
    let remedy = if volume.lack == Lack::Quota {
        "raise the quota"
    } else {
        "grow the volume"
    };

    let dir = dir.display();
    let cause = volume.lack.suffix();
    tracing::error!(
        "the disk of {dir} is full{cause}: {detail}. Run `oxkeeper cleanup`, remove other files \
         or {remedy}"
    );
}

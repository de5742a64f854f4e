//! One simulated machine: what survives a crash (disk, clocks, configuration), and what the
//! checkers know of its process.
//!
//! The process is the production server ([`crate::machine`]). `server` has its lifecycle, and
//! `checker` observes it.

use crate::clock::Clock;
use crate::conf_dir::ConfDir;
use crate::fault::limited::has_memory_limit;
use crate::fault::volumes::Volumes;
use crate::machine::{Pace, PacedDisk};
use crate::mutants::Mutant;
use crate::network::{ConnKey, Side};
use crate::settings;
use crate::swarm::RunOptions;
use bytes::Bytes;
use oxkeeper_replica::output::Mode;
use oxkeeper_server::Server;
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_server::startup::StartError;
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_storage::last_synced::LastSynced;
use oxkeeper_storage::log::LogReader;
use oxkeeper_storage::names::list_snapshots;
use oxkeeper_storage::snapshot::{SnapshotOptions, write_snapshot};
use oxkeeper_storage::{Dirs, Disk, StorageError, StorageResult};
use oxkeeper_tree::{Tree, TreeOptions};
use oxkeeper_types::ensemble::Ensemble;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Epoch, ServerId, Zxid};
use oxkeeper_zab::{LinkId, Members};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// Time for a membership write to become durable.
const FILE_US: u64 = 10_000;

/// Bytes of a snapshot copied at once.
const PIECE_BYTES: usize = 64 << 10;

/// A machine.
pub struct Host {
    pub id: ServerId,
    pub disk: FaultDisk,
    pub pace: Arc<Pace>,
    pub(crate) volumes: Arc<Volumes>,
    pub dirs: Dirs,
    pub(crate) conf: Arc<ConfDir>,
    pub clock: Clock,
    /// The number of process starts.
    pub life: u64,
    pub running: Option<Running>,
    /// Paused as by SIGSTOP. Wake-ups wait in `deferred`.
    pub paused: bool,
    pub resumed_at: u64,
    pub deferred: Vec<(u64, u64)>,
    /// A start is in the world's queue.
    pub start_scheduled: bool,
    /// An injected fault may keep recovery from succeeding until that fault ends.
    pub disk_full: bool,
    /// Connections lost in a power failure. Their peers are notified after the restart.
    pub silent: Vec<(ConnKey, Side)>,
    /// It is unreachable for new connections.
    pub misaddressed: bool,
    /// It does not start.
    pub dead: bool,
    /// It has not joined yet, or has left.
    pub absent: bool,
    /// Its files have been corrupted at some time.
    pub is_damaged: bool,
    /// What is expected of its next start.
    pub ends: Ends,
    /// The membership in its files.
    pub list: Ensemble,
    /// The proposed membership in its files.
    pub proposed: Option<Ensemble>,
    /// The time of the last membership write and the previous membership, which a power failure can
    /// restore.
    pub list_before: Option<(u64, Ensemble)>,
    /// In bytes, from its next start on.
    pub(crate) memory_limit: Option<u64>,
    /// Cached until the membership changes.
    pub settings: Option<ServerSettings>,
    /// For the `old-list-kept` mutant: an outdated membership that survives restarts.
    pub kept: Option<Ensemble>,
}

/// The checkers' copy of the zxids in a server's log, built from its outputs and its recovery.
#[derive(Clone, Debug, Default)]
pub struct Shadow {
    /// Everything through here came with a snapshot.
    pub base: Zxid,
    pub zxids: Vec<Zxid>,
}

impl Shadow {
    pub fn last(&self) -> Zxid {
        self.zxids.last().copied().unwrap_or(self.base)
    }

    pub fn truncate(&mut self, after: Zxid) {
        self.zxids
            .truncate(self.zxids.partition_point(|z| *z <= after));
        self.base = self.base.min(after);
    }

    /// What comes after `from` up to `through`.
    pub fn range(&self, from: Zxid, through: Zxid) -> &[Zxid] {
        let start = self.zxids.partition_point(|z| *z <= from);
        let end = self.zxids.partition_point(|z| *z <= through);
        &self.zxids[start..end.max(start)]
    }
}

/// Bounds on the last zxid that a server may recover.
#[derive(Clone, Copy, Debug, Default)]
pub struct Ends {
    /// The upper bound: truncated transactions must not return. `None` if unknown.
    pub latest: Option<Zxid>,
    /// The last zxid at a clean shutdown.
    pub stopped_at: Option<Zxid>,
    /// The zxid of a leader's snapshot that is being installed.
    pub installing: Option<Zxid>,
}

impl Ends {
    pub fn may_reach(&mut self, zxid: Zxid) {
        self.latest = self.latest.map(|latest| latest.max(zxid));
    }

    /// `last` is set after a clean shutdown. A leader's snapshot may have replaced that history
    /// meanwhile.
    pub fn on_exit(&mut self, last: Option<Zxid>) {
        self.stopped_at = last.map(|last| {
            self.installing
                .map_or(last, |installing| installing.min(last))
        });
    }

    /// Checks the recovered zxid.
    pub fn on_start(&mut self, last: Zxid) -> Result<(), String> {
        let now = Ends {
            latest: Some(last).filter(|last| *last >= Zxid::ZERO),
            ..Ends::default()
        };
        let Ends {
            latest, stopped_at, ..
        } = std::mem::replace(self, now);

        if let Some(latest) = latest.filter(|latest| *latest < last) {
            return Err(format!(
                "has {last} again, which was truncated: its history ended with {latest}"
            ));
        }

        // A degraded server recovers to a negative zxid, and is exempt.
        match stopped_at.filter(|stopped_at| (Zxid::ZERO..*stopped_at).contains(&last)) {
            Some(stopped_at) => Err(format!(
                "shut down cleanly at {stopped_at}, and comes back with {last}"
            )),
            None => Ok(()),
        }
    }
}

/// What is known to be durable, and may therefore be promised to peers.
#[derive(Clone, Copy, Debug)]
pub struct DurableNow {
    pub log: Zxid,
    pub accepted: Epoch,
    pub current: Epoch,
}

/// Receives the result of a start.
pub type Outcome = Rc<RefCell<Option<Result<Server, StartError>>>>;

/// A process, as the checkers know it.
pub struct Running {
    /// Set once startup has finished.
    pub server: Option<Server>,
    pub outcome: Outcome,
    pub mode: Mode,
    /// When it last lost a role, in simulated microseconds.
    pub(crate) role_left_at: u64,
    pub shadow: Shadow,
    pub durable: DurableNow,
    /// The tree's last zxid and digest.
    pub applied: (Zxid, u64),
    /// What the checkers have seen applied.
    pub observed: Option<Zxid>,
    /// The highest ACK received on each link, whether or not the leader counted it.
    pub acks: BTreeMap<LinkId, Zxid>,
    /// The epoch of the last LEADERINFO.
    pub offered: Option<Epoch>,
    /// Closed links, on which packets are discarded.
    pub ended: BTreeSet<LinkId>,
    /// A file that a fault deleted while this process was running.
    pub(crate) lost_file: Option<String>,
    /// On a host with corrupt files: the `.lastSynced` record before recovery, which a degraded
    /// start must keep.
    pub(crate) last_synced: Option<LastSynced>,
    /// The replica's disk requests that have no response yet, without appends.
    pub(crate) disk_requests: usize,
}

impl Default for Running {
    fn default() -> Running {
        Running {
            server: None,
            lost_file: None,
            last_synced: None,
            disk_requests: 0,
            outcome: Outcome::default(),
            mode: Mode::Looking,
            role_left_at: 0,
            shadow: Shadow::default(),
            durable: DurableNow {
                log: Zxid::ZERO,
                accepted: Epoch(0),
                current: Epoch(0),
            },
            applied: (Zxid::ZERO, 0),
            observed: None,
            acks: BTreeMap::new(),
            offered: None,
            ended: BTreeSet::new(),
        }
    }
}

impl Running {
    /// Records the last zxid on disk after a truncation or a snapshot installation.
    pub fn history_is(&mut self, last: Zxid) {
        self.durable.log = last;
        if self.shadow.last() != last {
            self.shadow.base = last;
            self.shadow.zxids.clear();
        }
    }
}

impl Host {
    pub fn new(index: usize, options: &RunOptions) -> Host {
        let id = ServerId(index as i64 + 1);
        let random = &mut Rng::named(options.seed ^ (index as u64 + 1) << 32, "clock");

        let pace = Pace::default();
        pace.sync_us.store(options.disk_sync_us, Relaxed);
        // Random values stay within `initLimit`: a ZooKeeper leader needs that, and the liveness
        // bounds assume one attempt.
        let init_us = options.tick_ms * 1000 * u64::from(options.init_limit);
        let snapshot_us_max = if options.wide { init_us / 4 } else { u64::MAX };
        pace.snapshot_us
            .store(options.knobs.snapshot_us.min(snapshot_us_max), Relaxed);

        let mut host = Host {
            id,
            disk: FaultDisk::new(),
            pace: Arc::new(pace),
            volumes: Volumes::new(options),
            dirs: Dirs::new(
                Path::new("/data"),
                options.knobs.own_log_disk.then_some(Path::new("/log")),
            ),
            clock: Clock::new(random, options.clock_faults),
            conf: Arc::new(ConfDir::new(index, options)),
            life: 0,
            running: None,
            paused: false,
            resumed_at: 0,
            deferred: Vec::new(),
            start_scheduled: false,
            disk_full: false,
            silent: Vec::new(),
            misaddressed: false,
            dead: false,
            absent: index >= options.servers(),
            is_damaged: false,
            ends: Ends::default(),
            list: options.ensemble(),
            proposed: None,
            list_before: None,
            memory_limit: has_memory_limit(options).then_some(settings::MEMORY_LIMIT_BYTES),
            settings: None,
            kept: (options.mutant == Some(Mutant::OldListKept)).then(|| options.ensemble()),
        };

        host.replace_disk(FaultDisk::new());
        if options.begins_at > Zxid::ZERO {
            host.write_first_snapshot(options);
        }
        host
    }

    /// Gives the server the zxid of a long-running installation.
    fn write_first_snapshot(&self, options: &RunOptions) {
        let tree_options = TreeOptions {
            hash_seed: options.seed,
            ..settings::tree_options()
        };
        let mut tree = Tree::new(tree_options);
        tree.set_last_processed(options.begins_at);

        let image = tree.freeze();
        let mut cursor = tree.image_cursor(image);
        let digest = tree.image_digest(image);
        let mut next = |out: &mut Vec<u8>, wanted: usize| {
            tree.image_next(&mut cursor, out, wanted.min(PIECE_BYTES))
        };

        self.disk
            .create_dir_all(&self.dirs.snapshots)
            .expect("an empty disk takes a directory");
        let disk = Arc::new(self.disk.clone());
        write_snapshot(
            disk,
            &self.dirs,
            options.begins_at,
            &SnapshotOptions::default(),
            digest,
            &mut next,
        )
        .expect("an empty disk takes a snapshot");
    }

    /// Installs a disk with empty data directories.
    pub fn replace_disk(&mut self, disk: FaultDisk) {
        let data = [&self.dirs.snapshots, &self.dirs.logs]
            .map(|dir| dir.parent().expect("they are in the configured ones"));
        if data[0] != data[1] {
            disk.mount(data[1]);
        }
        data.iter().for_each(|dir| {
            disk.create_dir_all(dir)
                .expect("an empty disk takes a directory")
        });

        self.disk = disk;
        self.disk_full = false;
        self.ends = Ends::default();
    }

    /// Stores a membership. Returns whether the active one has changed.
    pub fn keep_members(&mut self, now: u64, members: Members) -> bool {
        self.conf.on_adopted(&members);
        let is_new = members.active.version() > self.list.version();
        if is_new {
            self.list_before = Some((now, std::mem::replace(&mut self.list, members.active)));
        }

        self.proposed = members.proposed;
        self.settings = None;
        is_new
    }

    /// Undoes a write of a moment ago. The server syncs it, but must also cope with files that are
    /// older than its log.
    pub fn lose_members(&mut self, now: u64) {
        if let Some((_, before)) = self
            .list_before
            .take()
            .filter(|(written, _)| written + FILE_US > now)
        {
            self.list = before;
            self.proposed = None;
            self.settings = None;
        }
    }

    pub fn mark_corrupt(&mut self) {
        self.is_damaged = true;
        self.ends = Ends::default();
    }

    pub fn paced_disk(&self, mutant: Option<Mutant>) -> PacedDisk {
        PacedDisk {
            disk: self.disk.clone(),
            pace: self.pace.clone(),
            mutant,
        }
    }

    /// Applies the mutants of startup, which change the files or refuse them.
    pub fn inject_start_mutant(&self, options: &RunOptions) -> StorageResult<()> {
        match options.mutant {
            Some(Mutant::RecoveryForgets) => {
                if let Some((last, _)) = log_from(&self.disk, &self.dirs, Zxid::ZERO)?.last() {
                    let disk = &self.disk;
                    oxkeeper_storage::log::truncate::truncate_history(
                        disk,
                        &self.dirs,
                        Zxid(last.0 - 1),
                    )?;
                }
                Ok(())
            }
            Some(Mutant::UsedUpEpochRefused) if options.servers() > 1 => {
                self.refuse_used_up_epochs(options)
            }
            Some(Mutant::PassedEpochRefused) if options.servers() == 1 => {
                self.refuse_used_up_epochs(options)
            }
            Some(Mutant::EmptyLogRefused) => self.refuse_empty_logs(),
            _ => Ok(()),
        }
    }

    /// Mutant: treats the epoch change after an exhausted counter as a gap.
    fn refuse_used_up_epochs(&self, options: &RunOptions) -> StorageResult<()> {
        let counter_max = options.counter_max().unwrap_or(u32::MAX);
        let log = log_from(&self.disk, &self.dirs, Zxid::ZERO).unwrap_or_default();
        let used_up = |zxid: Zxid| zxid.counter() == counter_max;
        if log
            .windows(2)
            .any(|pair| used_up(pair[0].0) && pair[1].0.epoch() > pair[0].0.epoch())
        {
            let source = std::io::Error::from(std::io::ErrorKind::InvalidData);
            return Err(StorageError::Io {
                action: "read past an epoch in",
                path: self.dirs.logs.clone(),
                source,
            });
        }

        Ok(())
    }

    /// Mutant: fails the start on a log without a header.
    fn refuse_empty_logs(&self) -> StorageResult<()> {
        let io = |source| StorageError::Io {
            action: "list",
            path: self.dirs.logs.clone(),
            source,
        };

        for entry in self.disk.list(&self.dirs.logs).map_err(io)? {
            let path = self.dirs.logs.join(&entry.name);
            let begin = self.disk.bytes_of(&path).unwrap_or_default();
            if entry.name.starts_with("log.") && begin.iter().take(16).all(|byte| *byte == 0) {
                let source = std::io::Error::from(std::io::ErrorKind::UnexpectedEof);
                return Err(StorageError::Io {
                    action: "read the header of",
                    path,
                    source,
                });
            }
        }

        Ok(())
    }

    /// Reads the history before `last`, the recovered zxid, from the files.
    pub fn shadow(&self, last: Zxid) -> Shadow {
        let base = list_snapshots(&self.disk, &self.dirs.snapshots).unwrap_or_default();
        let base = base
            .iter()
            .map(|snapshot| snapshot.zxid)
            .find(|zxid| *zxid <= last)
            .unwrap_or(Zxid::ZERO);

        // Older files can have a gap if the process crashed after installing a leader's snapshot
        // and before removing them.
        let log = log_from(&self.disk, &self.dirs, Zxid::ZERO)
            .or_else(|_| log_from(&self.disk, &self.dirs, Zxid(base.0 + 1)))
            .unwrap_or_default();

        // The log counts only if it ends at the recovered zxid.
        let joins = log.last().is_some_and(|(zxid, _)| *zxid == last);
        let zxids: Vec<Zxid> = if joins {
            log.iter().map(|(zxid, _)| *zxid).collect()
        } else {
            Vec::new()
        };

        let base = match zxids.first() {
            None => last.max(Zxid::ZERO),
            Some(first) if base < *first => base,
            Some(first) => Zxid(first.0 - 1),
        };
        Shadow { base, zxids }
    }
}

/// The logged transactions from `from` on. A gap is an error unless a snapshot covers it.
pub(crate) fn log_from(
    disk: &FaultDisk,
    dirs: &Dirs,
    from: Zxid,
) -> Result<Vec<(Zxid, Bytes)>, StorageError> {
    let snapshots = list_snapshots(disk, &dirs.snapshots)?;
    let mut reader =
        LogReader::open(Arc::new(disk.clone()), &dirs.logs, from)?.with_snapshots(&snapshots);
    let mut log = Vec::new();
    while let Some(record) = reader.read_next()? {
        log.push((record.zxid, record.body));
    }
    Ok(log)
}

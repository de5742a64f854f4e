//! Random log workloads on a faulty disk. Recovery must find every acknowledged write, and nothing
//! that was never written. `fault_disk` describes the fault model.

use bytes::Bytes;
use oxkeeper_launcher::records;
use oxkeeper_proto::txn::{DIGEST_VERSION, Txn, TxnDigest, TxnEntry};
use oxkeeper_storage::fault_disk::{Fault, FaultDisk, Loss};
use oxkeeper_storage::last_synced::LastSynced;
use oxkeeper_storage::log::replay::{Range, replay_log};
use oxkeeper_storage::log::{LogOptions, LogWriter};
use oxkeeper_storage::names::{ACCEPTED_EPOCH, CURRENT_EPOCH};
use oxkeeper_storage::purge::purge;
use oxkeeper_storage::recovery::identity::HistoryRecord;
use oxkeeper_storage::snapshot::{SnapshotOptions, write_frozen};
use oxkeeper_storage::{
    Compression, Dirs, Disk, Persister, RecoverOptions, Recovered, StorageError,
};
use oxkeeper_storage::{epoch_file::read_epoch, recover_member};
use oxkeeper_tree::Tree;
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::persist::{Persist, Persisted, TxnBytes};
use oxkeeper_types::{Epoch, OpCode, SessionId, Zxid};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

/// One server's disk across many crashes, with a model of what it may hold.
struct World {
    disk: FaultDisk,
    dirs: Dirs,
    random: Rng,
    /// The submitted transactions that are not known to be lost, in order.
    history: Vec<(Zxid, TxnBytes)>,
    /// How many of them must survive.
    acknowledged: usize,
    /// The last durable epoch and the last requested one.
    accepted: (i64, i64),
    current: (i64, i64),
    kills: usize,
    epoch: i64,
}

impl World {
    fn new(seed: u64) -> World {
        let disk = FaultDisk::new();
        let dirs = Dirs::new(Path::new("/d"), Some(Path::new("/l")));
        disk.create_dir_all(&dirs.logs).unwrap();
        disk.create_dir_all(&dirs.snapshots).unwrap();
        let random = Rng(seed);
        World {
            disk,
            dirs,
            random,
            history: vec![],
            acknowledged: 0,
            accepted: (0, 0),
            current: (0, 0),
            kills: 0,
            epoch: 0,
        }
    }

    fn last(&self) -> Zxid {
        self.history.last().map_or(Zxid::ZERO, |(zxid, _)| *zxid)
    }

    /// Generates a batch, and records it in the model before it is submitted.
    fn batch(&mut self) -> (Vec<Persist>, Option<usize>) {
        if self.random.index(12) == 0 && !self.history.is_empty() {
            let keep = self.history.len() - self.random.index(self.history.len().min(5) + 1);
            let zxid = keep
                .checked_sub(1)
                .map_or(Zxid::ZERO, |last| self.history[last].0);
            return (vec![Persist::TruncateLog { zxid }], Some(keep));
        }

        let mut batch = Vec::new();
        for _ in 0..1 + self.random.index(6) {
            match self.random.index(14) {
                0 => batch.push(Persist::RollLog),
                1 => {
                    self.epoch += 1;
                    self.accepted.1 = self.epoch;
                    batch.push(Persist::AcceptedEpoch(Epoch(self.epoch)));
                }
                2 => {
                    self.current.1 = self.epoch;
                    batch.push(Persist::CurrentEpoch(Epoch(self.epoch)));
                }
                _ => {
                    let last = self.last();
                    let epoch = if self.random.index(9) == 0 {
                        self.epoch.max(last.epoch().0)
                    } else {
                        last.epoch().0
                    };
                    let counter = if epoch > last.epoch().0 {
                        1
                    } else {
                        last.counter() + 1
                    };
                    let zxid = Zxid::new(Epoch(epoch), counter);
                    let txn = self.body(zxid);
                    self.history.push((zxid, txn.clone()));
                    batch.push(Persist::Append { zxid, txn });
                }
            }
        }

        (batch, None)
    }

    fn body(&mut self, zxid: Zxid) -> TxnBytes {
        let mut body = vec![0; 12];
        body.extend_from_slice(&zxid.0.to_be_bytes());
        body.resize(32, 1);
        let length = if self.random.index(10) == 0 {
            self.random.index(5000)
        } else {
            self.random.index(150)
        };
        // Bodies differ between runs, and some are zeros, which must not be mistaken for padding.
        let fill = self.random.index(3) as u8 * 0x55;
        body.extend(std::iter::repeat_n(fill, length));
        body.extend_from_slice(&self.random.draw().to_be_bytes());
        body.into()
    }

    fn persister(&mut self) -> Persister {
        let options = LogOptions {
            preallocate_bytes: [0, 4096, 16384][self.random.index(3)],
            zero_ahead_bytes: [4096, 1 << 20][self.random.index(2)],
            unsynced_bytes_max: [600, 8 << 20][self.random.index(2)],
            file_bytes_max: [None, Some(3000)][self.random.index(2)],
            ..LogOptions::default()
        };
        Persister::new(LogWriter::new(
            Arc::new(self.disk.clone()),
            self.dirs.clone(),
            options,
            self.last(),
        ))
    }

    fn acknowledge(&mut self, results: &[Persisted], keep: Option<usize>) {
        for result in results {
            match result {
                Persisted::Log { through } => {
                    let position = self
                        .history
                        .iter()
                        .position(|(zxid, _)| zxid == through)
                        .expect("was submitted");
                    self.acknowledged = self.acknowledged.max(position + 1);
                }
                Persisted::Truncated { .. } => {
                    let keep = keep.expect("a truncation was requested");
                    self.history.truncate(keep);
                    self.acknowledged = keep;
                }
                Persisted::CannotTruncate { .. } => {
                    panic!("a log that was never replaced can be truncated anywhere")
                }
                Persisted::AcceptedEpoch(epoch) => self.accepted.0 = epoch.0,
                Persisted::CurrentEpoch(epoch) => self.current.0 = epoch.0,
                Persisted::Healed => unreachable!("nothing is damaged here"),
            }
        }
    }

    /// Writes batches until one fails or enough are done, then crashes.
    fn run_until_crash(&mut self) {
        let mut persister = self.persister();
        match self.random.index(5) {
            0 => self
                .disk
                .set_capacity(Some(self.random.index(60_000) as u64)),
            1 => self.disk.fail_call(
                1 + self.random.index(30) as u64,
                Fault::Once(ErrorKind::Other),
            ),
            _ => self
                .disk
                .fail_call(1 + self.random.index(40) as u64, Fault::Stop),
        }

        for _ in 0..12 {
            let (batch, keep) = self.batch();
            match persister.persist(&batch) {
                Ok(results) => self.acknowledge(&results, keep),
                Err(first) => {
                    assert!(!matches!(first, StorageError::ZxidOrder { .. }), "{first}");
                    let again = persister.persist(&[]);
                    assert!(
                        matches!(again, Err(StorageError::Poisoned { .. })),
                        "{first}, then {again:?}"
                    );
                    if let Some(keep) = keep {
                        // A partial truncation may end anywhere between the target and the old end.
                        self.acknowledged = self.acknowledged.min(keep);
                    }
                    break;
                }
            }
        }

        self.disk.crash(loss(&mut self.random));
        self.disk.heal();
        self.kills += 1;
    }

    fn recover(&mut self, seed: u64) {
        let mut found: Vec<(Zxid, TxnBytes)> = Vec::new();
        let range = Range {
            after: Zxid::ZERO,
            refuse_gap: true,
            synced: Zxid::NONE,
            snapshots: &[],
        };
        let report = replay_log(&self.disk, &self.dirs.logs, range, &mut |_, record| {
            found.push((record.zxid, record.body.clone()));
            Ok(())
        });
        if let Err(e) = report {
            panic!("seed {seed}, kill {}: recovery refused: {e}", self.kills);
        }

        let n = found.len();
        let at_least = self.acknowledged;
        assert!(
            n >= at_least,
            "seed {seed}, kill {}: {n} transactions, {at_least} were acknowledged",
            self.kills
        );
        assert!(
            found[..] == self.history[..n.min(self.history.len())],
            "seed {seed}, kill {}: invented",
            self.kills
        );

        // Unacknowledged transactions that survived are now part of the history, so a second crash
        // must not lose them.
        self.history = found;
        self.acknowledged = self.history.len();
        for (name, (durable, requested)) in [
            (ACCEPTED_EPOCH, &mut self.accepted),
            (CURRENT_EPOCH, &mut self.current),
        ] {
            self.disk.sync_dir(&self.dirs.snapshots).unwrap();
            let stored = read_epoch(&self.disk, &self.dirs.snapshots, name)
                .unwrap()
                .map_or(0, |e| e.0);
            assert!(
                (*durable..=*requested).contains(&stored),
                "seed {seed}: {name} {stored}, {durable} acknowledged"
            );
            *durable = stored;
            *requested = stored;
        }

        if self.random.index(3) == 0 {
            self.disk.crash(Loss::Everything);
        }
    }
}

fn run(seed: u64, runs: usize) -> usize {
    let mut world = World::new(seed);
    for _ in 0..runs {
        world.run_until_crash();
        world.recover(seed);
    }
    world.kills
}

#[test]
fn acknowledged_writes_survive_kills_lost_writes_torn_writes_and_failing_calls() {
    let kills: usize = (0..200).map(|seed| run(seed, 15)).sum();
    assert_eq!(kills, 3000);
}

/// Runs a single seed, for debugging.
#[test]
fn one_seed() {
    run(1, 15);
}

/// Runs a server's storage with transactions, snapshots in every compression, purges and
/// interrupted recoveries. Each recovery must yield the tree of some point at or after the last
/// acknowledgement.
fn run_with_snapshots(seed: u64, runs: usize) -> usize {
    let mut random = Rng(seed ^ 0x5eed);
    let disk = FaultDisk::new();
    let dirs = Dirs::new(Path::new("/d"), None);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    let mut kills = 0;
    // A crash must never make a member degraded.
    let is_member = seed.is_multiple_of(2);
    let options = RecoverOptions {
        epochs: is_member,
        heals: is_member,
        ..RecoverOptions::default()
    };
    // The digest after each transaction, and how many transactions must survive.
    let mut digests = vec![Tree::new(options.tree).digest()];
    let mut acknowledged = 0;
    for _ in 0..runs {
        if random.index(3) == 0 {
            disk.fail_call(1 + random.index(12) as u64, Fault::Stop);
        }
        let state = loop {
            match recover_member(shared.clone(), &dirs, &options) {
                Ok(state) => {
                    assert_eq!(state.report.wound, None, "seed {seed}, kill {kills}");
                    break state;
                }
                Err(StorageError::Io { .. }) => {}
                Err(e) => panic!("seed {seed}, kill {kills}: recovery refused: {e}"),
            }
            disk.crash(loss(&mut random));
            kills += 1;
        };
        let Recovered {
            mut tree,
            last,
            epochs,
            ..
        } = state;
        let found = last.0 as usize;
        assert!(
            found >= acknowledged,
            "seed {seed}, kill {kills}: {found} transactions, {acknowledged} acknowledged"
        );
        assert!(
            found < digests.len(),
            "seed {seed}, kill {kills}: transaction {found} was never written"
        );
        assert_eq!(
            tree.digest(),
            digests[found],
            "seed {seed}, kill {kills}: another tree at {found}"
        );
        digests.truncate(found + 1);
        acknowledged = found;

        let log = LogOptions {
            preallocate_bytes: 4096,
            ..LogOptions::default()
        };
        let mut writer = LogWriter::new(shared.clone(), dirs.clone(), log, last);
        let noted = epochs.map_or(Ok(()), |epochs| {
            writer.keep_last_synced(epochs.accepted, epochs.current)
        });
        let mut persister = Persister::new(writer);
        if random.index(4) == 0 {
            disk.fail_call(1 + random.index(60) as u64, Fault::Once(ErrorKind::Other));
        } else {
            disk.fail_call(1 + random.index(60) as u64, Fault::Stop);
        }
        for _ in 0..if noted.is_ok() { 30 } else { 0 } {
            let batch: Vec<Persist> = (0..1 + random.index(5))
                .map(|_| transact(&mut tree, &mut random))
                .collect();
            digests.extend(batch.iter().map(digest_of));
            if persister.persist(&batch).is_err() {
                break;
            }
            acknowledged = digests.len() - 1;
            if random.index(4) == 0 {
                let compression =
                    [Compression::None, Compression::Gzip, Compression::Snappy][random.index(3)];
                let options = SnapshotOptions {
                    compression,
                    ..SnapshotOptions::default()
                };
                let roll = random.index(2) == 0;
                // A failed snapshot is not fatal.
                let _ = write_frozen(shared.clone(), &dirs, &mut tree, &options);
                if roll && persister.persist(&[Persist::RollLog]).is_err() {
                    break;
                }
            }
            if random.index(10) == 0 {
                let _ = purge(&disk, &dirs, 3);
            }
        }
        disk.crash(loss(&mut random));
        kills += 1;
    }
    kills
}

fn loss(random: &mut Rng) -> Loss {
    match random.index(6) {
        0 => Loss::Nothing,
        1 => Loss::Everything,
        _ => Loss::Random(random.draw()),
    }
}

/// Applies a random transaction, and returns its append request, including the digest.
fn transact(tree: &mut Tree, random: &mut Rng) -> Persist {
    let zxid = tree.last_processed().next().expect("few transactions");
    let path = format!("/n{}", random.index(40));
    let data = Some(Bytes::from(vec![random.draw() as u8; random.index(400)]));
    let txn = match (tree.contains(&path), random.index(3)) {
        (false, 0) => Txn::Error { code: -101 },
        (false, _) => {
            let op = OpCode::Create;
            let acl = open_acl();
            let ephemeral = false;
            let parent_cversion = -1;
            Txn::Create {
                op,
                path,
                data,
                acl,
                ephemeral,
                parent_cversion,
            }
        }
        (true, 0) => records::delete_txn(&path),
        (true, _) => {
            let version = tree.node(&path).expect("contained").stat().version + 1;
            records::set_txn(&path, data, version)
        }
    };

    let mut entry = records::entry_at(1_700_000_000_000, SessionId(7), zxid, txn);
    tree.apply(&entry, &mut Vec::new());
    entry.digest = Some(TxnDigest {
        version: DIGEST_VERSION,
        tree_digest: tree.digest(),
    });

    let mut bytes = Vec::new();
    entry.write(&mut bytes);
    Persist::Append {
        zxid,
        txn: bytes.into(),
    }
}

/// The digest that a transaction carries.
fn digest_of(request: &Persist) -> u64 {
    let Persist::Append { txn, .. } = request else {
        unreachable!("only appends are made")
    };
    TxnEntry::read(&Bytes::copy_from_slice(txn))
        .expect("just written")
        .digest
        .expect("just set")
        .tree_digest
}

#[test]
fn server_with_snapshots_recovers_after_every_crash() {
    let kills: usize = (0..120).map(|seed| run_with_snapshots(seed, 12)).sum();
    assert!(kills >= 1440, "{kills} kills");
}

/// Stops a change from epoch 1 to 2 at its `nth` call to the disk. Returns whether it was complete,
/// and the epochs in the order in which recovery needs them stored.
fn crash_in_epoch_change(nth: u64, loss: Loss) -> (bool, [i64; 5]) {
    let World { disk, dirs, .. } = World::new(0);
    let options = LogOptions::default();
    let mut log = LogWriter::new(Arc::new(disk.clone()), dirs.clone(), options, Zxid::ZERO);
    log.keep_last_synced(Epoch(0), Epoch(0)).unwrap();

    let mut persister = Persister::new(log);
    let mut change = |epoch| {
        let mut history = HistoryRecord::default();
        history.epoch = epoch;
        persister.persist(&[Persist::AcceptedEpoch(epoch)])?;
        persister.enter_epoch(epoch, Some(&history))
    };

    change(Epoch(1)).unwrap();
    disk.fail_call(nth, Fault::Stop);
    let is_complete = change(Epoch(2)).is_ok();
    disk.crash(loss);

    // Recovery would adopt it if the log had a transaction of that epoch.
    assert!(!disk.exists(&dirs.snapshots.join("currentEpoch.tmp")));

    let file = |name| read_epoch(&disk, &dirs.snapshots, name).unwrap().unwrap();
    let synced = LastSynced::read(&disk, &dirs).unwrap();
    let history = HistoryRecord::load(&disk, &dirs.snapshots).unwrap();
    let epochs = [
        synced.accepted,
        file(ACCEPTED_EPOCH),
        history.unwrap().epoch,
        synced.current,
        file(CURRENT_EPOCH),
    ];
    (is_complete, epochs.map(|epoch| epoch.0))
}

#[test]
fn a_crash_in_a_clean_stop_never_leaves_history_ahead_of_last_synced() {
    let mut states = std::collections::BTreeSet::new();
    for (loss, nth) in (0..10).flat_map(|seed| (1..20).map(move |nth| (Loss::Random(seed), nth))) {
        let World { disk, dirs, .. } = World::new(0);
        let options = LogOptions::default();
        let mut log = LogWriter::new(Arc::new(disk.clone()), dirs.clone(), options, Zxid::ZERO);
        log.keep_last_synced(Epoch(0), Epoch(0)).unwrap();
        log.restart_after(Zxid(7)).unwrap();
        let mut history = HistoryRecord::default();
        history.committed = Zxid(7);

        disk.fail_call(nth, Fault::Stop);
        let is_complete = Persister::new(log).close_with(Some(&history)).is_ok();
        disk.crash(loss);

        let last = LastSynced::read(&disk, &dirs).unwrap().last;
        let stored = HistoryRecord::load(&disk, &dirs.snapshots).unwrap();
        assert!(!is_complete || stored == Some(history), "call {nth}");
        states.insert((last.0, stored.is_some()));
    }
    assert_eq!(Vec::from_iter(states), [(0, false), (7, false), (7, true)]);
}

#[test]
fn a_crash_at_any_point_of_an_epoch_change_keeps_the_order_of_its_files() {
    let losses = [Loss::Nothing, Loss::Everything]
        .into_iter()
        .chain((0..20).map(Loss::Random));

    let mut states = std::collections::BTreeSet::new();
    for loss in losses {
        for nth in 1.. {
            let (is_complete, epochs) = crash_in_epoch_change(nth, loss);
            assert!(epochs.iter().rev().is_sorted(), "call {nth}: {epochs:?}");
            states.insert(epochs);

            if is_complete {
                assert_eq!(epochs, [2; 5]);
                break;
            }
        }
    }
    assert_eq!(states.len(), 6, "each file was the last new one");
}

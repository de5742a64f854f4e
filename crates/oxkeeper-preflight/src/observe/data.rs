//! Runs the server's recovery on an overlay that keeps all writes in memory.

use crate::facts::Facts;
use crate::facts::data::{Contents, Data, Irregularity, Trailers};
use oxkeeper_backup::internal::Usage;
use oxkeeper_server::shared::options::FileOptions;
use oxkeeper_storage::findings::Weight;
use oxkeeper_storage::frozen_view::freeze;
use oxkeeper_storage::internal::{fit_advice, pending_warning};
use oxkeeper_storage::log::format::{HEADER_BYTES, MAGIC};
use oxkeeper_storage::log::reader::{LogFileReader, Next, Opened, Stop};
use oxkeeper_storage::names::{
    ACCEPTED_EPOCH, CURRENT_EPOCH, DEGRADED_MARKER, LAST_SYNCED, list_logs, list_snapshots,
    logs_from,
};
use oxkeeper_storage::recovery::identity::HISTORY_FILE;
use oxkeeper_storage::recovery::resolve::quoted_path;
use oxkeeper_storage::recovery::restore::PENDING;
use oxkeeper_storage::{
    Compression, Dirs, Disk, RealDisk, RecoverOptions, Recovered, StorageError, recover_member,
    snapshot,
};
use oxkeeper_types::Zxid;
use oxkeeper_types::internal::is_ttl_owner;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// A record or snapshot that a running server is writing or purging looks like damage. Real damage
/// persists.
const RETRIES: usize = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn observe(facts: &Facts, files: &FileOptions) -> Data {
    let dirs = &files.dirs;
    let config = quoted_path(facts.config.config_file.as_deref().unwrap_or(Path::new("")));
    let load = |files: &FileOptions| {
        recover_with_retries(files, facts.step.is_rollback(), facts.running_zxid())
            .map_err(|error| fit_advice(&error.with_config(&config), &config, &files.recover))
    };

    let has_logs = list_logs(&RealDisk, &dirs.logs).is_ok_and(|all| !all.is_empty());
    let lacks_snapshot = list_snapshots(&RealDisk, &dirs.snapshots).is_ok_and(|all| all.is_empty());
    let is_refused = has_logs && lacks_snapshot && !files.recover.trust_empty_snapshot;
    let from_logs_alone = is_refused.then(|| {
        let mut files = files.clone();
        files.recover.trust_empty_snapshot = true;
        load(&files)
    });

    let both = [&dirs.snapshots, &dirs.logs];
    let has_own_file = both
        .iter()
        .any(|dir| dir.join(LAST_SYNCED).exists() || dir.join(HISTORY_FILE).exists());
    let missing_dir = both.into_iter().find(|dir| !dir.exists()).cloned();
    let may_have_logs =
        has_logs || (!lacks_snapshot && !dirs.logs.exists() && dirs.snapshots.exists());
    let pending = pending_warning(&RealDisk, dirs, &config).map_err(|error| error.to_string());

    Data {
        snapshots: dirs.snapshots.clone(),
        logs: dirs.logs.clone(),
        absolute_logs: std::path::absolute(&dirs.logs).unwrap_or_else(|_| dirs.logs.clone()),
        missing_dir,
        is_zookeepers: may_have_logs && !has_own_file,
        has_epoch: dirs.snapshots.join(CURRENT_EPOCH).exists(),
        is_marked_degraded: dirs.snapshots.join(DEGRADED_MARKER).exists(),
        is_repairable: files.recover.heals,
        pending_decision: pending.map(|text| text.filter(|_| files.recover.epochs)),
        contents: load(files),
        from_logs_alone,
    }
}

fn recover_with_retries(
    files: &FileOptions,
    is_rollback: bool,
    running: Option<Zxid>,
) -> Result<Contents, StorageError> {
    let is_intact = |contents: &Contents| {
        contents.repairs.is_empty()
            && contents.irregularities.is_empty()
            && contents.damage.is_none()
            && !running.is_some_and(|zxid| contents.is_behind(zxid))
    };

    let mut contents = recover(files, is_rollback);
    for _ in 0..RETRIES {
        if !contents.as_ref().is_ok_and(is_intact) {
            std::thread::sleep(RETRY_PAUSE);
            contents = recover(files, is_rollback);
        }
    }
    contents
}

fn recover(files: &FileOptions, is_rollback: bool) -> Result<Contents, StorageError> {
    // ZooKeeper takes no lock, so assume that a server is running and owns any temporary files.
    let options = RecoverOptions {
        in_service: true,
        ..files.recover.clone()
    };
    let disk = Arc::new(freeze(Arc::new(RealDisk), &files.dirs)?);
    let recovered = recover_member(disk.clone(), &files.dirs, &options)?;
    let report = &recovered.report;
    let loaded = report.snapshot.as_ref();

    let mut usage = Usage::default();
    usage.note_tree(&recovered.tree);
    // Without extendedTypesEnabled, recovery has taken them for the nodes of ended sessions.
    usage.has_ttl_nodes |= report.stale_sessions.iter().copied().any(is_ttl_owner);
    if report.wound.is_none() {
        let from = loaded.map_or(Zxid::ZERO, |file| file.zxid);
        note_logs(&*disk, &files.dirs.logs, from, is_rollback, &mut usage)?;
    }

    let findings = report.findings().into_iter();
    let repairs = findings.filter(|finding| finding.weight > Weight::Usual);
    let mut contents = Contents {
        last: recovered.last,
        epoch: recovered.epochs.as_ref().map(|epochs| epochs.current),
        nodes: recovered.tree.node_count(),
        memory_needed: recovered.tree.memory().needed(),
        damage: report.wound.clone(),
        is_compressed: loaded.is_some_and(|file| file.compression != Compression::None),
        digest_mismatch: recovered.tree.recovery_mismatch(),
        repairs: repairs.map(|finding| finding.text).collect(),
        usage,
        ..Contents::default()
    };

    if is_rollback {
        contents.irregularities = irregularities(&files.dirs, &options, &recovered);
        if let Some(file) = loaded {
            let trailers = snapshot::verify(&*disk, file)?;
            contents.trailers = Some(Trailers {
                file: file.path.clone(),
                has_digest: trailers.digest.is_some(),
                has_zxid: trailers.last_processed.is_some(),
                writes_digest: options.snapshot.digest,
                writes_zxid: options.snapshot.last_processed,
            });
        }
    }
    Ok(contents)
}

/// Reads the logs that ZooKeeper decodes at its start: every file from the one that holds the
/// snapshot's last transaction, from its first record.
fn note_logs(
    disk: &dyn Disk,
    dir: &Path,
    snapshot: Zxid,
    is_rollback: bool,
    usage: &mut Usage,
) -> Result<(), StorageError> {
    for log in logs_from(&list_logs(disk, dir)?, snapshot) {
        let read = note_log(disk, &log.path, usage);
        // Recovery has judged every part that Oxkeeper needs, but ZooKeeper may read one more file.
        if is_rollback {
            read?;
        }
    }
    Ok(())
}

fn note_log(disk: &dyn Disk, path: &Path, usage: &mut Usage) -> Result<(), StorageError> {
    let Opened::Log(mut reader) = LogFileReader::open(disk, path)? else {
        return Ok(());
    };
    let mut last = Zxid::NONE;
    loop {
        match reader.read_next()? {
            Next::Record(record) => {
                usage.note_record(&record.body);
                last = record.zxid;
            }
            Next::Stop(bad @ Stop::Bad { .. }) => return Err(bad.into_error(path, last)),
            Next::Stop(_) => return Ok(()),
        }
    }
}

fn irregularities(
    dirs: &Dirs,
    options: &RecoverOptions,
    recovered: &Recovered,
) -> Vec<Irregularity> {
    let report = &recovered.report;
    let mut all = Vec::new();

    let torn = report.log.cut.iter().filter(|cut| cut.offset > 0);
    all.extend(torn.map(|cut| Irregularity::TornLog(cut.path.clone())));

    // Recovery removes a log that it has read only together with the whole older history.
    let removed = &report.log.removed;
    if let Some(path) = report.log.files.last().filter(|it| removed.contains(it)) {
        all.push(Irregularity::LogBehindSnapshot(path.clone()));
    } else {
        let headless = removed.iter().filter(|path| lacks_header(path));
        all.extend(headless.cloned().map(Irregularity::LogWithoutHeader));
    }

    for name in [ACCEPTED_EPOCH, CURRENT_EPOCH] {
        if options.epochs && is_malformed_for_java(&dirs.snapshots.join(name)) {
            all.push(Irregularity::MalformedEpoch(name));
        }
    }
    // ZooKeeper derives both epochs of a new member in the same way.
    let is_new_member = [ACCEPTED_EPOCH, CURRENT_EPOCH, LAST_SYNCED]
        .iter()
        .all(|name| !dirs.snapshots.join(name).exists());
    if recovered.last.0 > 0 && !is_new_member {
        let derived = report.epochs_derived.iter();
        all.extend(derived.map(|(name, _)| Irregularity::StaleEpoch(name.to_string())));
    }
    // A crash during synchronisation leaves this, and recovery accepts it.
    if let Some(epochs) = &recovered.epochs
        && epochs.current < recovered.last.epoch()
    {
        all.push(Irregularity::StaleEpoch(CURRENT_EPOCH.into()));
    }

    if dirs.snapshots.join(PENDING).exists() {
        all.push(Irregularity::UnfinishedRestore);
    }
    if let Some((path, bytes)) = &report.too_long {
        all.push(Irregularity::NodeTooLong {
            path: path.clone(),
            bytes: *bytes as u64,
        });
    }
    all
}

/// ZooKeeper deletes an empty log by itself.
fn lacks_header(log: &Path) -> bool {
    let mut header = Vec::new();
    File::open(log)
        .and_then(|file| file.take(HEADER_BYTES as u64).read_to_end(&mut header))
        .is_ok_and(|bytes| bytes > 0 && (bytes < HEADER_BYTES || !header.starts_with(&MAGIC)))
}

/// An operator may have edited the file, and ZooKeeper does not trim it.
fn is_malformed_for_java(epoch_file: &Path) -> bool {
    std::fs::read(epoch_file).is_ok_and(|bytes| {
        let text = String::from_utf8_lossy(&bytes);
        let first_line = text.lines().next().unwrap_or_default();
        first_line.parse::<i64>().is_err()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_storage::fault_disk::FaultDisk;
    use oxkeeper_storage::log::format;

    #[test]
    fn a_rollback_needs_the_log_that_ends_at_the_snapshot() {
        let disk = FaultDisk::new();
        let dir = Path::new("/data");
        let old = dir.join("log.1");
        disk.create_dir_all(dir).unwrap();
        disk.create(&dir.join("log.4")).unwrap();
        let mut log = format::header().to_vec();
        format::write_record(&mut log, &[7; 40]);
        log[60] ^= 1;
        disk.create(&old).unwrap().write_at(0, &log).unwrap();

        for (snapshot, is_rollback, is_ok) in [(3, true, false), (4, true, true), (3, false, true)]
        {
            let usage = &mut Usage::default();
            let noted = note_logs(&disk, dir, Zxid(snapshot), is_rollback, usage);
            assert_eq!(noted.is_ok(), is_ok, "{snapshot} {noted:?}");
        }

        disk.make_unreadable(&old, 0);
        let noted = note_logs(&disk, dir, Zxid(3), true, &mut Usage::default());
        assert!(matches!(noted, Err(StorageError::Io { .. })));
    }
}

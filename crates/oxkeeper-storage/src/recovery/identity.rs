//! The `.history` file: which history a data directory holds, and what this member remembers of its
//! peers.
//!
//! A separate `dataLogDir` gets a `.dataDir` file, by which the two directories recognise each
//! other.

use crate::disk::Disk;
use crate::epoch_file::{read_epoch, replace_file};
use crate::error::StorageResult;
use crate::last_synced::LastSynced;
use crate::names::{CURRENT_EPOCH, Dirs, list_logs};
use crate::recovery::anchor::Anchor;
use crate::recovery::startup::{Epochs, Recovered};
use oxkeeper_types::history::{HistoryId, Identity, Position, TermKind};
use oxkeeper_types::{Epoch, Millis, Zxid};
use std::collections::BTreeMap;
use std::path::Path;

pub use super::pairing::{check_pairing, is_pairing_error};

pub use crate::recovery::history_file::{HISTORY_FILE, HistoryRecord, PAIRING_FILE, has_data};

/// The confirmed identity of the data in `dir`, which is `dataDir/version-2`.
pub fn read_id(disk: &dyn Disk, dir: &Path) -> StorageResult<Option<HistoryId>> {
    let identity = HistoryRecord::load(disk, dir)?.and_then(|record| record.identity);
    Ok(identity
        .filter(|identity| identity.confirmed)
        .map(|identity| identity.id))
}

/// Marks `dir` as the start of the history `id`. `origin` is the restored snapshot, with the zxid
/// of its new epoch.
pub fn write_restored(
    disk: &dyn Disk,
    dir: &Path,
    id: HistoryId,
    origin: Position,
) -> StorageResult<()> {
    let identity = Some(Identity {
        id,
        origin,
        confirmed: true,
    });
    let anchor = Some(Anchor {
        zxid: origin.zxid,
        checksum: None,
    });
    let epoch = origin.zxid.epoch();
    let record = HistoryRecord {
        identity,
        anchor,
        epoch,
        is_trusted: true,
        ..HistoryRecord::default()
    };

    replace_file(disk, dir, HISTORY_FILE, record.text().as_bytes())
}

/// The record for data that has just been recovered. `random` must not return 0.
pub fn reconcile(
    stored: Option<HistoryRecord>,
    recovered: &Recovered,
    dirs: &Dirs,
    random: &mut dyn FnMut() -> u64,
) -> HistoryRecord {
    let Recovered {
        tree,
        last,
        epochs,
        report,
        ..
    } = recovered;

    // Hidden files survive `rm version-2/*`.
    let was_emptied = |record: &HistoryRecord| {
        report.created && (record.identity.is_some() || record.epoch.0 > 0)
    };
    let mut record = stored
        .filter(|record| !was_emptied(record))
        .unwrap_or_default();
    if let Some(epochs) = epochs {
        record = record.in_epoch(epochs.current);
    }

    if record.directory == 0 {
        record.directory = random();
    }
    record.has_log_dir = !dirs.are_one();
    record.is_trusted |= !report.initialize_markers.is_empty();
    if *last == Zxid::NONE {
        return record;
    }

    record.limit_to(*last, report.digest_mismatch.is_none());
    if epochs.is_none() {
        let position = Position {
            zxid: *last,
            digest: tree.digest(),
        };
        record.begin_standalone_run(position, random);
    } else {
        record.forget_idle_standalone_run(*last);
    }
    record
}

/// Finds the transactions of a standalone ZooKeeper, which changes no epoch and no hidden file: it
/// starts a log that `.lastSynced` does not list. Call it before that file is updated. A crash can
/// look the same, which at worst keeps a needless copy.
pub fn note_unlisted_logs(
    disk: &dyn Disk,
    dirs: &Dirs,
    record: &mut HistoryRecord,
) -> StorageResult<()> {
    let Some(term) = record.terms.last() else {
        return Ok(());
    };

    let synced = LastSynced::load(disk, dirs)?;
    let is_unlisted = |first: Zxid| match (&synced, record.anchor) {
        (Some(synced), _) => first > synced.last && !synced.logs.contains(&first),
        // A member that every quorum needs keeps no such list, nor does one with `forceSync=no`.
        (None, Some(anchor)) => term.kind != TermKind::Standalone && first > anchor.zxid,
        (None, None) => term.kind != TermKind::Standalone && first > term.after,
    };

    let unlisted = list_logs(disk, &dirs.logs)?
        .into_iter()
        .find(|log| is_unlisted(log.first));
    record.unverified_after = record
        .unverified_after
        .or(unlisted.map(|log| Zxid(log.first.0 - 1)));
    Ok(())
}

pub(crate) fn is_trusted(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<bool> {
    Ok(HistoryRecord::load_matching(disk, dirs)?.is_some_and(|record| record.is_trusted))
}

/// Records that the operator has accepted the files as they are, and that other members may have
/// lost theirs.
pub(crate) fn accept(disk: &dyn Disk, dirs: &Dirs, epochs: Option<Epochs>) -> StorageResult<()> {
    let stored = HistoryRecord::load_matching(disk, dirs)?.unwrap_or_default();
    let stored = stored.in_epoch(epochs.map_or(Epoch(0), |epochs| epochs.current));
    let stored = if has_data(disk, dirs)? {
        stored
    } else {
        HistoryRecord {
            epoch: stored.epoch,
            ..Default::default()
        }
    };

    let anchor = Anchor::of_files(disk, dirs)?;
    let has_log_dir = !dirs.are_one();
    let peers = BTreeMap::new();
    HistoryRecord {
        is_trusted: true,
        server: None,
        anchor,
        has_log_dir,
        peers,
        ..stored
    }
    .store(disk, dirs)
}

/// Records that the other members are to adopt these files, which must have been accepted.
pub(crate) fn choose(disk: &dyn Disk, dirs: &Dirs, chosen_at: Option<Millis>) -> StorageResult<()> {
    let stored = HistoryRecord::load_matching(disk, dirs)?.unwrap_or_default();
    let stored =
        stored.in_epoch(read_epoch(disk, &dirs.snapshots, CURRENT_EPOCH)?.unwrap_or_default());

    HistoryRecord {
        is_chosen: true,
        chosen_at,
        is_trusted: true,
        ..stored
    }
    .store(disk, dirs)
}

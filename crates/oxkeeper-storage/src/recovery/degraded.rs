//! Degraded members: ensemble members that have lost data they had synced.
//!
//! [`recover()`] refuses such files. Here the member starts anyway, with no history and no vote,
//! until a leader's snapshot replaces its files, a peer fills the gap ([`crate::recovery::gap`]) or
//! the ensemble resumes from a restore ([`crate::recovery::rollback`]). Starting degraded writes
//! only the marker file `wounded`.
//!
//! The member must not vote, because an election assumes that every voter still has what it
//! acknowledged. Suppose that A and B commit a write while C lags, and that B then loses the end of
//! its log. B and C could elect a leader without that write, which would make A truncate it.

use crate::disk::Disk;
use crate::epoch_file::{read_epoch, write_epoch};
use crate::error::{Mismatch, StorageError, StorageResult};
use crate::last_synced::LastSynced;
use crate::log::order::is_next_number;
use crate::log::truncate::{remove_durably, remove_if_present};
use crate::names::{
    ACCEPTED_EPOCH, CURRENT_EPOCH, DEGRADED_MARKER, Dirs, LAST_SYNCED, list_logs, list_snapshots,
};
use crate::overlay_disk::OverlayDisk;
use crate::recovery::gap::Hole;
use crate::recovery::history_file::has_logs;
use crate::recovery::identity;
use crate::recovery::marker::{Kind, Marker};
use crate::recovery::rollback::{self, DataState};
use crate::recovery::startup::{
    Epochs, Recent, RecoverOptions, Recovered, RecoveryReport, prepare_dirs, recover,
    remove_leftovers,
};
use crate::staged_disk;
use oxkeeper_tree::Tree;
use oxkeeper_types::limits::EPOCH_LEAP_MAX;
use oxkeeper_types::{Epoch, Zxid};
use std::sync::Arc;

#[allow(deprecated)]
pub use crate::legacy::is_wounded;

pub use crate::error::loss::is_loss;

pub use crate::recovery::marker::is_degraded;

/// Like [`recover()`], but changes no file if it refuses, and starts degraded if peers can repair
/// the loss ([`RecoverOptions::heals`]).
pub fn recover_member(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
) -> StorageResult<Recovered> {
    recover_and_classify(disk, dirs, options).map(|(recovered, _)| recovered)
}

/// Like [`recover_member`], and also returns what the member reports to peers that were rolled
/// back.
pub fn recover_and_classify(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
) -> StorageResult<(Recovered, DataState)> {
    // Peers can replace lost logs. Any other mismatch of the directories needs the operator.
    let lacks_logs =
        options.heals && Mismatch::find(&*disk, dirs, options)? == Some(Mismatch::NoLogs);
    if !lacks_logs {
        identity::check_pairing(&*disk, dirs, options)?;
    }
    prepare_dirs(&*disk, dirs, options)?;

    let marker = Marker::load(&*disk, dirs);
    let marked_as = marker.as_ref().map(|marker| marker.kind);
    if let Some(marker) = marker
        && !can_recheck(&*disk, dirs, options, marker.kind)?
    {
        return stay_degraded(&*disk, dirs, options, marker);
    }

    // A degraded start pairs the empty directory with this one, so afterwards only the marker shows
    // what is missing.
    let lacked_logs = marked_as == Some(Kind::NoLogs);
    if lacks_logs || (lacked_logs && !has_logs(&*disk, dirs)?) {
        let rolled_back_to = rolled_back_to(&disk, dirs, options, None)?;
        let marker = Marker {
            kind: Kind::NoLogs,
            reason: Mismatch::NoLogs.describe(dirs),
            rolled_back_to,
        };
        return resume_or_degrade(disk, dirs, options, marker, None);
    }

    // Staged, because the repairs of a recovery that fails could destroy the evidence of a loss.
    let recovered = match staged_disk::on_success(&disk, |disk| recover(disk, dirs, options)) {
        Err(refusal) if options.heals && is_loss(&refusal) => {
            return handle_loss(disk, dirs, options, &refusal);
        }
        other => other?,
    };
    if marked_as.is_some() {
        remove_marker(&*disk, dirs)?;
    }

    let state = state_of_intact(&*disk, dirs, &recovered)?;
    Ok((recovered, state))
}

/// Whether a successful recovery would prove that the loss which a marker records is repaired.
/// Files that have lost data can look valid, so that usually takes the evidence in `.lastSynced`.
fn can_recheck(
    disk: &dyn Disk,
    dirs: &Dirs,
    options: &RecoverOptions,
    kind: Kind,
) -> StorageResult<bool> {
    let evidence_is_corrupt =
        disk.exists(&dirs.snapshots.join(LAST_SYNCED)) && LastSynced::load(disk, dirs)?.is_none();
    if evidence_is_corrupt {
        return Ok(false);
    }

    Ok(match kind {
        Kind::Lost => false,
        Kind::Gap => true,
        // Recovery looks at the evidence only if peers can repair this server.
        Kind::Recheck | Kind::NoLogs => options.heals,
    })
}

/// Starts degraded without reading the data, or fails if no peers can repair this server.
fn stay_degraded(
    disk: &dyn Disk,
    dirs: &Dirs,
    options: &RecoverOptions,
    marker: Marker,
) -> StorageResult<(Recovered, DataState)> {
    if !options.heals {
        return Err(StorageError::Wounded {
            path: dirs.snapshots.join(DEGRADED_MARKER),
            why: marker.reason,
        });
    }

    let state = match (marker.kind, marker.rolled_back_to) {
        (Kind::Lost, Some(last)) => DataState::RolledBack(last),
        _ => DataState::NotRolledBack,
    };
    Ok((degraded(disk, dirs, options, marker.reason, None)?, state))
}

/// A member with intact files normally shows that the ensemble was not restored from a backup. It
/// does not if it has already resumed from that restore, or has no log that could hold more.
fn state_of_intact(
    disk: &dyn Disk,
    dirs: &Dirs,
    recovered: &Recovered,
) -> StorageResult<DataState> {
    let has_no_log = recovered.last != Zxid::NONE && recovered.report.log.last_logged.is_none();
    if has_no_log || rollback::is_approved(disk, dirs, recovered.last)? {
        Ok(DataState::Resumed)
    } else {
        Ok(DataState::NotRolledBack)
    }
}

/// Decides what can repair the loss that made recovery fail, which the marker then records.
fn handle_loss(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
    refusal: &StorageError,
) -> StorageResult<(Recovered, DataState)> {
    // Only `.lastSynced` can confirm that a hole was filled.
    let hole = LastSynced::load(&*disk, dirs)?.and_then(|_| Hole::of(refusal, &*disk, dirs));

    // A backup that was copied over the files also lacks logs that `.lastSynced` lists. Any other
    // hole is a defect in the files themselves.
    let may_be_consistent = hole.is_none() || matches!(refusal, StorageError::LostLog { .. });
    let rolled_back = if may_be_consistent {
        rolled_back_to(&disk, dirs, options, hole.as_ref())?
    } else {
        None
    };

    let lacks_snapshot = matches!(
        refusal,
        StorageError::LogsWithoutSnapshot { .. } | StorageError::NoReadableSnapshot { .. }
    );
    let kind = match hole {
        Some(_) => Kind::Gap,
        // The operator may still put the right files back.
        None if rolled_back.is_some() || lacks_snapshot => Kind::Recheck,
        None => Kind::Lost,
    };

    resume_or_degrade(
        disk,
        dirs,
        options,
        Marker {
            kind,
            reason: refusal.fact(),
            rolled_back_to: rolled_back,
        },
        hole,
    )
}

/// Applies an approved restore, or marks the member as degraded.
fn resume_or_degrade(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
    marker: Marker,
    hole: Option<Hole>,
) -> StorageResult<(Recovered, DataState)> {
    if let Some(last) = marker.rolled_back_to
        && rollback::is_approved(&*disk, dirs, last)?
    {
        return Ok((accept_files(disk, dirs, options)?, DataState::Resumed));
    }

    marker.store(&*disk, dirs)?;
    let state = marker
        .rolled_back_to
        .map_or(DataState::NotRolledBack, DataState::RolledBack);
    Ok((degraded(&*disk, dirs, options, marker.reason, hole)?, state))
}

/// The last zxid of files that are consistent in themselves, so that ZooKeeper would serve them.
fn rolled_back_to(
    disk: &Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
    hole: Option<&Hole>,
) -> StorageResult<Option<Zxid>> {
    let without_peers = RecoverOptions {
        recent_max: 0,
        ..options.without_peers()
    };
    let Recovered { last, report, .. } = match recover(
        Arc::new(OverlayDisk::new(disk.clone())),
        dirs,
        &without_peers,
    ) {
        Err(error) if is_loss(&error) => return Ok(None),
        other => other?,
    };

    // Another member's backup splits the same transactions into other files, which only looks like
    // a hole.
    let digests_match = options.tree.digest_enabled && report.digest_mismatch.is_none();
    let is_contiguous =
        hole.is_none_or(|hole| digests_match || is_next_number(hole.after, hole.before));
    Ok((is_contiguous && report.log.gap.is_none() && last != Zxid::NONE).then_some(last))
}

/// The state in which a degraded member starts: an empty tree and no zxid, but its old promise.
fn degraded(
    disk: &dyn Disk,
    dirs: &Dirs,
    options: &RecoverOptions,
    reason: String,
    hole: Option<Hole>,
) -> StorageResult<Recovered> {
    let mut report = RecoveryReport {
        wound: Some(reason),
        hole,
        ..RecoveryReport::default()
    };
    remove_leftovers(disk, dirs, &mut report)?;

    let mut tree = Tree::new(options.tree);
    tree.set_last_processed(Zxid::NONE);

    // The member claims no current epoch until a leader's is on disk.
    let epochs = Some(Epochs {
        accepted: promised(disk, dirs)?,
        current: Epoch(0),
    });
    let recent = Recent {
        txns: Vec::new(),
        after: Zxid::NONE,
    };

    Ok(Recovered {
        tree,
        last: Zxid::NONE,
        epochs,
        recent,
        report,
    })
}

/// Why this server is degraded, or `None` if it is not.
pub fn reason(disk: &dyn Disk, dirs: &Dirs) -> Option<String> {
    Marker::load(disk, dirs).map(|mark| mark.reason)
}

/// Whether the member is degraded by a gap that a peer can still fill.
pub fn has_hole(disk: &dyn Disk, dirs: &Dirs) -> bool {
    Marker::load(disk, dirs).is_some_and(|mark| mark.kind == Kind::Gap)
}

/// Whether the member is degraded because its `dataLogDir` is empty.
pub fn lacks_logs(disk: &dyn Disk, dirs: &Dirs) -> bool {
    Marker::load(disk, dirs).is_some_and(|mark| mark.kind == Kind::NoLogs)
}

/// Whether only a leader or the operator can end the member's degraded state.
pub fn is_permanent(disk: &dyn Disk, dirs: &Dirs) -> bool {
    Marker::load(disk, dirs).is_some_and(|mark| mark.kind == Kind::Lost)
}

/// Makes the files as they are the member's whole history, and drops the evidence that there was
/// more.
pub(crate) fn accept_files(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
) -> StorageResult<Recovered> {
    prepare_dirs(&*disk, dirs, options)?;
    let promised = promised(&*disk, dirs)?;
    let mut recovered = recover(disk.clone(), dirs, &options.without_peers())?;

    if let Some(Epochs { accepted, current }) = &mut recovered.epochs {
        // Claiming an epoch whose history is gone could win an election against a member with more
        // data.
        *current = recovered.last.epoch().min(*current);
        // Keeping the promise ensures that the lost zxids are not issued again.
        *accepted = promised.max(recovered.last.epoch());
        write_epoch(&*disk, &dirs.snapshots, CURRENT_EPOCH, *current)?;
        write_epoch(&*disk, &dirs.snapshots, ACCEPTED_EPOCH, *accepted)?;
    }

    // The marker goes last, so that a crash cannot leave a member that votes with the old epochs.
    identity::accept(&*disk, dirs, recovered.epochs)?;
    remove_if_present(&*disk, &dirs.snapshots, LAST_SYNCED)?;
    remove_marker(&*disk, dirs)?;
    Ok(recovered)
}

/// Keeps a running member degraded across restarts, until a leader has repaired it or the operator
/// accepts its files.
pub fn mark(disk: &dyn Disk, dirs: &Dirs, reason: &str) -> StorageResult<()> {
    Marker::lost(reason.to_owned()).store(disk, dirs)
}

/// Removes the marker, once the files durably hold a complete history.
pub(crate) fn remove_marker(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<()> {
    remove_durably(disk, &dirs.snapshots, &dirs.snapshots.join(DEGRADED_MARKER))
}

/// The highest epoch that the files show this server to have accepted. Implausibly high values are
/// ignored. `currentEpoch` is only a fallback, because too high a value locks the server out until
/// the next election.
pub(crate) fn promised(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<Epoch> {
    let read = |name: &str| match read_epoch(disk, &dirs.snapshots, name) {
        Err(error) if is_loss(&error) => Ok(None),
        other => other.map(|epoch| epoch.filter(|epoch| epoch.0 >= 0)),
    };

    let logs = list_logs(disk, &dirs.logs)?
        .into_iter()
        .map(|log| log.first.epoch());
    let snapshots = list_snapshots(disk, &dirs.snapshots)?
        .into_iter()
        .map(|s| s.zxid.epoch());
    let in_file_names = logs.chain(snapshots).max().unwrap_or(Epoch(0));

    let synced = LastSynced::load(disk, dirs)?.map(|synced| synced.accepted);
    let files = [read(ACCEPTED_EPOCH)?.max(synced), read(CURRENT_EPOCH)?];
    let plausible = files
        .into_iter()
        .flatten()
        .find(|epoch| epoch.0 <= in_file_names.0 + EPOCH_LEAP_MAX);
    Ok(plausible.map_or(in_file_names, |epoch| epoch.max(in_file_names)))
}

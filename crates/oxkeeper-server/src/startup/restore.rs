//! Carries out the AdminServer's `restore` command, between the restart that it causes and
//! recovery.

use super::StartError;
use crate::peer::election::restore_barrier::RestoreBarrier;
use crate::settings::ServerSettings;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::thread;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_storage::Disk;
use oxkeeper_storage::recovery::restore::{PENDING, Pending, install};
use oxkeeper_types::Epoch;
use std::io;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns how long the restore took, or `None` if there was none.
pub(super) fn finish(
    settings: &ServerSettings,
    disk: &Arc<dyn Disk>,
    is_interrupted: &dyn Fn() -> bool,
) -> Result<Option<Duration>, StartError> {
    let start = Instant::now();
    let dirs = &settings.files.dirs;
    let options = &settings.files.recover;
    let mut installed = install(&**disk, dirs, options.epochs)?;

    let pending = Pending::find(&**disk, dirs, options.tree).inspect_err(|_| {
        let path = dirs.snapshots.join(PENDING);
        tracing::error!(
            "cannot restore {}; delete it to start with the previous data",
            path.display()
        )
    })?;
    if let Some(mut pending) = pending
        && let Some(highest) = wait_for_voters(settings, &**disk, &mut pending, is_interrupted)?
    {
        pending.commit(disk.clone(), dirs, highest, options)?;
        installed = install(&**disk, dirs, options.epochs)?;
    }

    Ok(installed.map(|installed| {
        tracing::warn!(
            "restored the uploaded snapshot as zxid {}; {}",
            installed.zxid,
            installed.describe_replaced()
        );
        start.elapsed()
    }))
}

/// Returns the highest epoch of all voters, or `None` if the operator has cancelled the restore.
/// Sets the parent history that all voters agree on.
fn wait_for_voters(
    settings: &ServerSettings,
    disk: &dyn Disk,
    pending: &mut Pending,
    is_interrupted: &dyn Fn() -> bool,
) -> Result<Option<Epoch>, StartError> {
    let Some(ensemble) = &settings.ensemble else {
        return Ok(Some(pending.epoch));
    };

    let mut barrier = RestoreBarrier::bind(
        &ensemble.peers,
        &settings.features.peer_auth,
        &ensemble.zab.ensemble,
        pending,
    )
    .map_err(StartError::PeerPort)?;

    let path = settings.files.dirs.snapshots.join(PENDING);
    let mut logged = None;
    while disk.exists(&path) {
        match barrier.poll() {
            Ok(highest) => {
                pending.parent = barrier.parent();
                return Ok(Some(highest));
            }
            Err(reason) if logged != Some(reason) => {
                tracing::warn!(
                    "the restore is waiting: {reason}. Send the same snapshot to every voter, or \
                     cancel by deleting {} on all that have it",
                    path.display()
                );
                logged = Some(reason);
            }
            Err(_) => {}
        }

        if is_interrupted() {
            return Err(io::Error::other(
                "stopped by a signal; the restore continues at the next start",
            )
            .into());
        }
        thread::sleep(POLL_INTERVAL);
    }

    tracing::warn!("the restore was cancelled; starting with the previous data");
    Ok(None)
}

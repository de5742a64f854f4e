//! Checks the target of a full restore, and hands the tree to storage.

use super::point::{self, Point};
use crate::archive::{Archive, create_dir_durably, list};
use crate::console::{Progress, note, print};
use crate::error::{Result, fatal};
use oxkeeper_incident::records;
use oxkeeper_storage::dir_lock::{DirLock, LOCK_FILE};
use oxkeeper_storage::names::{INITIALIZE, VERSION_DIR};
use oxkeeper_storage::recovery::restore::{EPOCH_MAX, STAGING, highest_epoch, install, stage};
use oxkeeper_storage::{Dirs, RealDisk};
use oxkeeper_types::Epoch;
use rustix::process::geteuid;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Covers elections that the old ensemble held after the backup. Servers reject a client that has
/// seen a higher zxid, and applications use zxids as fencing tokens.
const EPOCH_MARGIN: i64 = 100;

pub(crate) fn restore(
    archive: &Archive,
    at: Option<Point>,
    epoch: Option<i64>,
    replace: bool,
    target: &Path,
) -> Result {
    let highest = archive.manifest.highest_epoch;
    let epoch = Epoch(epoch.unwrap_or(highest.saturating_add(EPOCH_MARGIN)));
    if epoch.0 <= highest || epoch >= EPOCH_MAX {
        return Err(fatal(format!(
            "--epoch must be above {highest}, the archive's highest, and below {}",
            EPOCH_MAX.0
        )));
    }
    let parents = directories(target)?;
    let check_target = || {
        if replace {
            Ok(())
        } else {
            require_no_data(&parents)
        }
    };
    check_target()?;
    // A server would look one level higher, find nothing and start empty.
    if target.ends_with(VERSION_DIR) {
        return Err(fatal(format!(
            "{} is not a dataDir; name its parent directory",
            target.display()
        )));
    }
    let mut tree = point::load(archive, at)?;
    let zxid = tree.last_processed();
    let nodes = tree.node_count();
    let sessions = tree.sessions().len();

    let [dir, log_dir] = &parents;
    parents.iter().try_for_each(|dir| create_dir_durably(dir))?;
    let dirs = Dirs::new(dir, Some(log_dir));
    let _lock = DirLock::for_dirs(&dirs, false)?;
    if let Some(earlier) = install(&RealDisk, &dirs, true)? {
        note(format!(
            "note: completed an interrupted restore as {}; {}",
            earlier.zxid,
            earlier.describe_replaced()
        ));
    }
    check_target()?;
    // Not raised automatically, because all servers need the same epoch.
    let reached = highest_epoch(&RealDisk, &dirs)?;
    if reached >= epoch {
        return Err(fatal(format!(
            "{} has reached epoch {}, and zxids must not go back; restore on every server with \
             --epoch {}",
            dir.display(),
            reached.0,
            reached.0 + EPOCH_MARGIN
        )));
    }
    let progress = Progress::new("Writing the snapshot", None);
    // The newest history even for an earlier point, so that the backup can continue in this
    // archive.
    let parent = archive.newest().and_then(|newest| newest.history.identity);
    stage(
        Arc::new(RealDisk),
        &dirs,
        &mut tree,
        epoch,
        parent,
        &Default::default(),
        &|bytes| progress.advance(bytes),
    )?;
    drop(progress);
    let installed = install(&RealDisk, &dirs, true)?.expect("it was staged under the lock");
    let _ = std::fs::remove_dir_all(dirs.snapshots.join(STAGING));

    // All remaining owners are TTLs.
    let ephemerals = nodes - tree.node_count();
    let ttl_nodes = tree.ephemerals_count();
    print(format!(
        "restored {zxid} to {} as epoch {}: {} nodes; removed {sessions} session(s) and \
         {ephemerals} ephemeral node(s)",
        dir.display(),
        epoch.0,
        tree.descendants("/") + 1
    ));
    if replace {
        print(installed.describe_replaced());
    }
    for dir in BTreeSet::from([dir, log_dir])
        .into_iter()
        .filter(|_| geteuid().is_root())
    {
        if let Some(user @ 1..) = dir.metadata().ok().map(|meta| meta.uid()) {
            note(format!(
                "warning: only root can read the restored files; run `chown -R {user} {}`",
                dir.display()
            ));
        }
    }
    if ttl_nodes > 0 {
        note(format!(
            "note: the servers need extendedTypesEnabled=true, or they delete the {ttl_nodes} TTL \
             node(s)"
        ));
    }
    Ok(())
}

/// `dataDir` and `dataLogDir`.
fn directories(target: &Path) -> Result<[PathBuf; 2]> {
    if target == Path::new("-")
        || !target.is_dir()
            && target
                .extension()
                .is_some_and(|extension| extension == "json")
    {
        return Err(fatal(format!(
            "{} is not a data directory; to write an export, add --subtree PATH",
            target.display()
        )));
    }
    if target.is_file()
        || !target.exists()
            && target
                .extension()
                .is_some_and(|extension| extension == "cfg")
    {
        let storage = crate::config::load(target, &[])?.storage;
        return Ok([storage.data_dir, storage.data_log_dir]);
    }
    Ok([target.into(), target.into()])
}

fn require_no_data(dirs: &[PathBuf; 2]) -> Result {
    for dir in dirs {
        for name in list(dir)? {
            let path = dir.join(&name);
            let is_harmless = [
                "myid",
                "lost+found",
                INITIALIZE,
                LOCK_FILE,
                records::DIRECTORY,
            ]
            .contains(&name.as_str())
                || name.contains(".cfg")
                || name.ends_with(".pid")
                || dirs.iter().any(|nested| nested.starts_with(&path))
                || path.is_dir() && list(&path)?.iter().all(|name| name == STAGING);
            if !is_harmless {
                let advice = "stop its server and add --replace, which moves the data aside, or \
                              use a new directory";
                return Err(fatal(format!(
                    "{} already holds data ({name}); {advice}",
                    dir.display()
                )));
            }
        }
    }
    Ok(())
}

//! Writes the data directory of a new ensemble.

use super::owner;
use super::point::{self, Point};
use crate::archive::segment_writer::SharedTree;
use crate::archive::{Archive, create_dir_durably, list, rename_durably};
use crate::console::{note, print};
use crate::error::{Result, cannot, fatal};
use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
use oxkeeper_storage::dir_lock::{DirLock, LOCK_FILE};
use oxkeeper_storage::epoch_file::write_epoch;
use oxkeeper_storage::names::{ACCEPTED_EPOCH, CURRENT_EPOCH, INITIALIZE, VERSION_DIR};
use oxkeeper_storage::{RealDisk, upload::EPOCH_MAX};
use oxkeeper_tree::Tree;
use oxkeeper_types::{Epoch, Millis, Owner, Zxid};
use rustix::process::geteuid;
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Covers elections that the old ensemble held after the backup. Servers reject a client that has seen a higher zxid,
/// and applications use zxids as fencing tokens.
const EPOCH_MARGIN: i64 = 100;
const STAGING: &str = ".version-2.tmp";

pub fn restore(archive: &Archive, at: Option<Point>, epoch: Option<i64>, target: &Path) -> Result {
    let highest = archive.manifest.highest_epoch;
    let epoch = Epoch(epoch.unwrap_or(highest.saturating_add(EPOCH_MARGIN)));
    if epoch.0 <= highest || epoch >= EPOCH_MAX {
        return Err(fatal(format!(
            "--epoch must be above {highest}, the archive's highest, and below {}",
            EPOCH_MAX.0
        )));
    }
    let dirs = directories(target)?;
    require_no_data(&dirs)?;
    // A server would look one level higher, find nothing and start empty.
    if target.ends_with(VERSION_DIR) {
        return Err(fatal(format!("{} is not a dataDir; name its parent directory", target.display())));
    }
    let mut tree = point::load(archive, at)?;
    let (zxid, nodes, sessions) = (tree.last_processed(), tree.node_count(), tree.sessions().len());
    start_epoch(&mut tree, epoch);
    // All remaining owners are TTLs.
    let (ephemerals, ttl_nodes) = (nodes - tree.node_count(), tree.ephemerals_count());
    let nodes = tree.descendants("/") + 1;

    let [dir, _] = &dirs;
    create_dir_durably(dir)?;
    let _lock = DirLock::take(dir)?;
    require_no_data(&dirs)?;
    install(tree, dir).inspect_err(|_| drop(fs::remove_dir_all(dir.join(STAGING))))?;
    print(format!(
        "restored {zxid} to {} as epoch {}: {nodes} nodes; removed {sessions} session(s) and {ephemerals} ephemeral node(s)",
        dir.display(),
        epoch.0
    ));
    if let Some(user) = dir.metadata().ok().map(|meta| meta.uid()).filter(|user| *user != 0 && geteuid().is_root()) {
        note(format!("warning: only root can read the restored files; run `chown -R {user} {}`", dir.display()));
    }
    if ttl_nodes > 0 {
        note(format!("note: the servers need extendedTypesEnabled=true, or they delete the {ttl_nodes} TTL node(s)"));
    }
    Ok(())
}

/// `dataDir` and `dataLogDir`.
fn directories(target: &Path) -> Result<[PathBuf; 2]> {
    if target == Path::new("-") || !target.is_dir() && target.extension().is_some_and(|extension| extension == "json") {
        return Err(fatal(format!(
            "{} is not a data directory; to write an export, add --subtree PATH",
            target.display()
        )));
    }
    if target.is_file() || !target.exists() && target.extension().is_some_and(|extension| extension == "cfg") {
        let storage = crate::config::load(target, &[])?.storage;
        return Ok([storage.data_dir, storage.data_log_dir]);
    }
    Ok([target.into(), target.into()])
}

fn require_no_data(dirs: &[PathBuf; 2]) -> Result {
    for dir in dirs {
        for name in list(dir)? {
            let path = dir.join(&name);
            let is_harmless = ["myid", "lost+found", INITIALIZE, LOCK_FILE, STAGING].contains(&name.as_str())
                || name.contains(".cfg")
                || name.ends_with(".pid")
                || dirs.iter().any(|nested| nested.starts_with(&path))
                || path.is_dir() && list(&path)?.is_empty();
            if !is_harmless {
                let advice = "stop its server and move that away, or use a new directory";
                return Err(fatal(format!("{} already holds data ({name}); {advice}", dir.display())));
            }
        }
    }
    Ok(())
}

/// Closes all sessions and forgets the old membership.
fn start_epoch(tree: &mut Tree, epoch: Epoch) {
    let zxid = Zxid::new(epoch, 0);
    let owners = tree.sessions_with_ephemerals().filter(|id| matches!(owner(tree, id.0), Owner::Session(_)));
    let sessions: BTreeSet<_> = owners.chain(tree.sessions().iter().map(|(id, _)| id)).collect();
    for session in sessions {
        let header = TxnHeader { session, cxid: 0, zxid, time: 0 };
        tree.replay(&TxnEntry { header, txn: Txn::CloseSession { paths: None }, digest: None });
    }
    if tree.contains(oxkeeper_types::path::CONFIG) {
        tree.write_config("", Zxid::ZERO, Millis(0));
    }
    tree.set_last_processed(zxid);
}

/// One rename makes all files appear together.
fn install(mut tree: Tree, dir: &Path) -> Result {
    let staging = dir.join(STAGING);
    if staging.exists() {
        fs::remove_dir_all(&staging).map_err(cannot("remove", &staging))?;
    }
    create_dir_durably(&staging)?;
    for name in [ACCEPTED_EPOCH, CURRENT_EPOCH] {
        write_epoch(&RealDisk, &staging, name, tree.last_processed().epoch())?;
    }
    let image = tree.freeze();
    SharedTree::new(tree).write_snapshot(image, &staging)?;
    rename_durably(&staging, &dir.join(VERSION_DIR))
}

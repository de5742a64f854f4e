//! Keeps a copy of possibly committed data before a leader's snapshot or truncation replaces it.

use super::history_file;
use crate::shared::history::StorageContext;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_replica::admission_io::{Retention, When};
use oxkeeper_storage::StorageResult;
use oxkeeper_storage::recovery::{identity, replaced};
use oxkeeper_tree::Tree;
use oxkeeper_types::Zxid;

/// The caller owns the files, and binds `.history` to them again afterwards. Without a `snapshot`, the log is about to be
/// truncated to `new_last`.
pub(super) fn prepare(server: &StorageContext, snapshot: Option<&Tree>, new_last: Zxid) -> StorageResult<()> {
    let stores = server.history.member.take_until(|when| matches!(when, When::BeforeReplacement(_)));
    let retention = match stores.last().map(|store| store.when) {
        Some(When::BeforeReplacement(retention)) => retention,
        _ => Retention::default(),
    };
    keep_copy(server, retention, snapshot, new_last)?;
    history_file::store(server, stores, true)
}

fn keep_copy(
    server: &StorageContext,
    retention: Retention,
    snapshot: Option<&Tree>,
    new_last: Zxid,
) -> StorageResult<()> {
    let StorageContext { handover, history, disk, files } = server;
    let state = handover.read();
    let shared = retention.kept_after(&state.tree, snapshot, new_last);
    let has_nodes = !oxkeeper_tree::content_proof::is_pristine(&state.tree);
    drop(state);
    let Some(shared) = shared else { return Ok(()) };
    if !has_nodes && !identity::has_data(&**disk, &files.dirs)? {
        return Ok(());
    }
    if let Some(copy) = replaced::keep_after(disk, &files.dirs, shared, new_last)? {
        history.member.copies_kept.fetch_add(1, Relaxed);
        let what = if shared == Zxid::NONE { "data".to_owned() } else { format!("transactions after zxid {shared}") };
        tracing::warn!(
            "the leader's history replaces this server's {what}, which may include committed writes. A copy is in {copy}; \
             delete it when you no longer need it"
        );
    }
    Ok(())
}

//! Keeps a copy of possibly committed data before a leader's snapshot or truncation replaces it.

use super::history_file;
use crate::shared::history::StorageContext;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_replica::admission_io::{Retention, Store, When};
use oxkeeper_storage::StorageResult;
use oxkeeper_storage::names::SnapshotFile;
use oxkeeper_storage::recovery::{identity, replaced};
use oxkeeper_storage::snapshot::{Item, read_items};
use oxkeeper_tree::Tree;
use oxkeeper_tree::content_proof::{is_pristine, unproven_after};
use oxkeeper_tree::internal::Comparison;
use oxkeeper_types::Zxid;

/// What must happen before a replacement. It is decided while the old tree is still in memory.
pub(super) struct Plan {
    stores: Vec<Store>,
    new_last: Zxid,
    /// The zxid after which the files must be kept.
    shared: Option<Zxid>,
    has_nodes: bool,
}

impl Plan {
    /// Changes no file. Without a `snapshot`, the log is about to be truncated to `new_last`. An
    /// outline comes with its `file`.
    pub(crate) fn new(
        server: &StorageContext,
        snapshot: Option<&Tree>,
        file: Option<&SnapshotFile>,
        new_last: Zxid,
    ) -> Plan {
        let stores = server
            .history
            .member
            .take_until(|when| matches!(when, When::BeforeReplacement(_)));
        let retention = match stores.last().map(|store| store.when) {
            Some(When::BeforeReplacement(retention)) => retention,
            _ => Retention::default(),
        };

        let old = &server.handover.read().tree;
        let compare = |new: &Tree| match file {
            Some(file) => compare_file(
                server,
                Comparison::new(old, retention.has_same_leader),
                file,
            ),
            None => unproven_after(old, new, retention.has_same_leader),
        };
        let shared = retention.kept_after_with(old, snapshot, new_last, compare);
        Plan {
            stores,
            new_last,
            shared,
            has_nodes: !is_pristine(old),
        }
    }

    /// The caller owns the files, and binds `.history` to them again afterwards.
    pub(crate) fn execute(self, server: &StorageContext) -> StorageResult<()> {
        keep_copy(server, &self)?;
        history_file::store(server, self.stores, true)
    }
}

/// The zxid after which the snapshot in `file` is not proven to contain the old tree's writes. An
/// unreadable file proves nothing.
fn compare_file(
    server: &StorageContext,
    mut comparison: Comparison,
    file: &SnapshotFile,
) -> Option<Zxid> {
    let read = read_items(&*server.disk, file, &mut |item| {
        if let Item::Node { path, stat, .. } = item {
            comparison.add(&path, &stat);
        }
    });
    read.map_or(Some(Zxid::NONE), |_| comparison.unproven_after(file.zxid))
}

fn keep_copy(server: &StorageContext, plan: &Plan) -> StorageResult<()> {
    let StorageContext {
        history,
        disk,
        files,
        ..
    } = server;
    let Plan {
        new_last,
        shared,
        has_nodes,
        ..
    } = *plan;
    let Some(shared) = shared else { return Ok(()) };
    if !has_nodes && !identity::has_data(&**disk, &files.dirs)? {
        return Ok(());
    }

    if let Some(copy) = replaced::keep_after(disk, &files.dirs, shared, new_last)? {
        history.member.copies_kept.fetch_add(1, Relaxed);
        let what = if shared == Zxid::NONE {
            "data".to_owned()
        } else {
            format!("transactions after zxid {shared}")
        };
        tracing::warn!(
            "the leader's history replaces this server's {what}, which may include committed \
             writes. A copy is in {copy}; delete it when you no longer need it"
        );
    }
    Ok(())
}

//! Reads the log for a learner that is too far behind for Zab's in-memory window.

use super::budget::held_bytes;
use crate::peer::shared::PeerShared;
use crate::shared::core_queue::to_core;
use crate::shared::memory::{Account, Reservation};
use crate::util::lock::lock;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Acquire;
use oxkeeper_storage::StorageResult;
use oxkeeper_storage::names::list_snapshots;
use oxkeeper_types::persist::TxnBytes;
use oxkeeper_types::{Epoch, Zxid};
use oxkeeper_zab::{Event, LinkId};

/// Reads on a new thread, and sends the result to the core.
pub fn begin(shared: &Arc<PeerShared>, link: LinkId, after: Zxid) {
    let reader = shared.clone();
    let work = move || {
        let mut memory = reader.core.memory.ledger.open(Account::Synchronisation);
        let txns = read(&reader, after, &mut memory);
        report(&reader, link, after, txns, Some(memory));
    };
    if let Err(error) = shared
        .core
        .supervisor
        .spawn(format!("history-{}", link.0), work)
    {
        tracing::warn!(
            "cannot start a thread to read the log; sending a snapshot instead: {error}"
        );
        report(shared, link, after, Ok(None), None);
    }
}

/// Sends the result to the core, after making room for it in the link's send queue.
fn report(
    shared: &PeerShared,
    link: LinkId,
    after: Zxid,
    read: StorageResult<Option<Vec<(Zxid, TxnBytes)>>>,
    memory: Option<Reservation>,
) {
    let txns = read.unwrap_or_else(|error| {
        tracing::warn!("cannot read the log after {after}; sending a snapshot instead: {error}");
        None
    });

    if let Some(txns) = &txns {
        let bytes = txns.iter().map(|(_, txn)| txn.len() + 64).sum();
        if let Some(link) = lock(&shared.links).get(&link) {
            link.allow(bytes);
            link.keep_until_queued(memory);
        }
    }

    shared
        .core
        .enqueue(to_core(Event::HistoryRead { link, after, txns }));
}

/// Decides when a snapshot is cheaper than a DIFF from the log.
struct DiffLimit {
    /// The newest snapshot on disk. The tree may have grown a lot since.
    file_bytes: u64,
    tree_bytes: u64,
    /// `snapshotSizeFactor`
    factor: f64,
    commit_log_count: usize,
}

impl DiffLimit {
    fn is_exceeded_by(&self, txns: usize, bytes: u64) -> bool {
        // Without a snapshot, or with a factor of 0, there is no limit
        // (`ZKDatabase.getProposalsFromTxnLog`).
        if self.file_bytes == 0 || self.factor <= 0.0 {
            return false;
        }

        // ZooKeeper has this many in memory, however large they are.
        let is_recent = txns <= self.commit_log_count;
        let factor = if is_recent { 1.0 } else { self.factor };
        bytes as f64 > self.file_bytes.max(self.tree_bytes) as f64 * factor
    }
}

/// The durable transactions after `after`. `None` means that a snapshot must be sent: they exceed
/// the [`DiffLimit`] or the free memory, or `after` is neither in the log nor the start of the
/// history.
fn read(
    shared: &PeerShared,
    after: Zxid,
    memory: &mut Reservation,
) -> StorageResult<Option<Vec<(Zxid, TxnBytes)>>> {
    let server = &shared.server;
    let snapshots = list_snapshots(&*server.disk, &server.files.dirs.snapshots)?;
    let limit = DiffLimit {
        file_bytes: snapshots.first().map_or(0, |snapshot| snapshot.length),
        tree_bytes: shared.core.memory.ledger.balance(Account::Tree),
        factor: shared.options.history_factor,
        commit_log_count: server.files.recover.recent_max,
    };

    let through = Zxid(server.history.synced.load(Acquire));
    // A position helps only if `after` is in the log. If it is not, a snapshot is sent anyway.
    let positions = lock(&server.history.positions).clone();
    let mut log = positions
        .open(server.disk.clone(), &server.files.dirs.logs, after)?
        .with_snapshots(&snapshots);
    let mut txns = Vec::new();
    let mut bytes = 0;
    let mut is_first = true;

    while let Some(record) = log.read_next()? {
        if record.zxid > through {
            break;
        }

        if std::mem::take(&mut is_first) {
            if record.zxid == after {
                continue;
            }
            if !begins_history(after, record.zxid) {
                return Ok(None);
            }
        }

        bytes += record.body.len() as u64;
        if limit.is_exceeded_by(txns.len() + 1, bytes) {
            return Ok(None);
        }
        // Both members hold all of them at once, and the leader also in encoded form.
        let needed = 2 * held_bytes(&record.body);
        if !memory.try_grow(needed, shared.core.memory.diffs_max()) {
            return Ok(None);
        }
        txns.push((record.zxid, TxnBytes::copy_from_slice(&record.body)));
    }

    Ok((!is_first).then_some(txns))
}

/// Whether `first` is the first transaction ever, of a standalone server or of the first leader.
fn begins_history(after: Zxid, first: Zxid) -> bool {
    after == Zxid::ZERO && (first == Zxid(1) || first == Zxid::new(Epoch(1), 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_diff_is_compared_with_the_tree_as_it_is_now() {
        for (file_bytes, factor, txns, bytes, is_exceeded) in [
            (10, 0.25, 501, 250, false),
            (10, 0.25, 501, 251, true),
            (2000, 0.25, 501, 500, false),
            (10, 0.25, 500, 1000, false),
            (10, 0.25, 500, 1001, true),
            (0, 0.25, 501, 5000, false),
            (10, 0.0, 501, 5000, false),
        ] {
            let limit = DiffLimit {
                file_bytes,
                tree_bytes: 1000,
                factor,
                commit_log_count: 500,
            };
            let case = (file_bytes, factor, txns, bytes);
            assert_eq!(limit.is_exceeded_by(txns, bytes), is_exceeded, "{case:?}");
        }
    }
}

//! Keeps `.history` in step with the data files.

use crate::shared::history::StorageContext;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::Ordering::SeqCst;
use oxkeeper_replica::admission_io::{Record, Store};
use oxkeeper_storage::StorageResult;
use oxkeeper_storage::recovery::anchor::Anchor;
use oxkeeper_storage::recovery::degraded;
use oxkeeper_storage::recovery::identity::HistoryRecord;
use oxkeeper_types::Zxid;

pub(super) fn record_of(stored: &HistoryRecord) -> Record {
    let mut record = Record::default();
    record.directory = stored.directory;
    record.directories = stored.peers.clone();
    record.identity = stored.identity;
    record.terms = stored.terms.clone();
    record.installed = stored.installed;
    record.electorate = stored.electorate.clone();
    record.epoch = stored.epoch;
    record.committed = stored.committed;
    record.unverified_after = stored.unverified_after;
    record.is_trusted = stored.is_trusted;
    record.is_chosen = stored.is_chosen;
    record.chosen_at = stored.chosen_at;
    record
}

/// Writes the markers, and then the last of the records.
pub(super) fn store(
    server: &StorageContext,
    stores: Vec<Store>,
    drops_anchor: bool,
) -> StorageResult<()> {
    store_with(server, stores, drops_anchor, |record| write(server, record))
}

/// Like [`store`], but `write` stores the record. It gets `None` if that has not changed.
pub(super) fn store_with(
    server: &StorageContext,
    stores: Vec<Store>,
    drops_anchor: bool,
    write: impl FnOnce(Option<&HistoryRecord>) -> StorageResult<()>,
) -> StorageResult<()> {
    for reason in stores.iter().filter_map(|store| store.marker.as_ref()) {
        degraded::mark(&*server.disk, &server.files.dirs, reason)?;
    }

    change_with(server, write, |stored| {
        stored.anchor.take_if(|_| drops_anchor);
        let Some(Store { record, .. }) = stores.into_iter().next_back() else {
            return;
        };

        stored.directory = record.directory;
        stored.peers = record.directories;
        stored.identity = record.identity;
        stored.terms = record.terms;
        stored.installed = record.installed;
        stored.electorate = record.electorate;
        stored.epoch = record.epoch;
        stored.committed = record.committed;
        stored.unverified_after = record.unverified_after;
        stored.is_trusted = record.is_trusted;
        stored.is_chosen = record.is_chosen;
    })
}

/// Writes the record and the pairing of the two directories again, after one of them was deleted.
pub(super) fn rewrite(server: &StorageContext) -> StorageResult<()> {
    let _storing = lock(&server.history.member.storing);
    let record = lock(&server.history.member.stored).clone();
    write(server, record.as_ref())
}

/// Sets the anchor, by which recovery recognises the files that the record describes.
pub(super) fn bind(server: &StorageContext, anchor: Option<Anchor>) -> StorageResult<()> {
    change(server, |stored| stored.anchor = anchor)
}

/// Makes a new log file the anchor, if the disk thread has reported one.
pub(super) fn bind_new_log(server: &StorageContext) -> StorageResult<()> {
    change(server, |_| {})
}

/// Keeps the record valid for a new snapshot, which may cover the whole log and then outlive it.
/// Call it before writing the snapshot at `zxid`, and without the lock on the files, which a purge
/// may need meanwhile.
pub(super) fn before_snapshot(server: &StorageContext, zxid: Zxid) -> StorageResult<()> {
    if server.history.synced.load(SeqCst) > zxid.0 {
        // The snapshot lets a purge remove older logs, so none of them may remain the anchor.
        return bind_new_log(server);
    }
    change(server, |stored| stored.snapshot_ahead = Some(zxid))
}

/// Applies `change` to the record, and writes the file if it then differs. A new log file becomes
/// the anchor first.
fn change(server: &StorageContext, change: impl FnOnce(&mut HistoryRecord)) -> StorageResult<()> {
    change_with(server, |record| write(server, record), change)
}

fn change_with(
    server: &StorageContext,
    write: impl FnOnce(Option<&HistoryRecord>) -> StorageResult<()>,
    change: impl FnOnce(&mut HistoryRecord),
) -> StorageResult<()> {
    let stored = &server.history.member.stored;
    let _storing = lock(&server.history.member.storing);
    let Some(before) = lock(stored).clone() else {
        return write(None);
    };

    let mut record = before.clone();
    record.anchor = lock(&server.history.member.new_log)
        .take()
        .or(record.anchor);
    change(&mut record);

    write((record != before).then_some(&record))?;
    *lock(stored) = Some(record);
    Ok(())
}

fn write(server: &StorageContext, record: Option<&HistoryRecord>) -> StorageResult<()> {
    record.map_or(Ok(()), |record| {
        record.store(&*server.disk, &server.files.dirs)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::persistence::recovery::{Loaded, load_and_classify};
    use crate::shared::history::DataFiles;
    use crate::shared::options::FileOptions;
    use crate::shared::state::SharedState;
    use crate::util::testing::configuration;

    use oxkeeper_launcher::records;
    use oxkeeper_machine::sync::Arc;
    use oxkeeper_proto::txn::Txn;
    use oxkeeper_storage::fault_disk::FaultDisk;
    use oxkeeper_storage::names::list_logs;
    use oxkeeper_storage::snapshot::write_frozen;
    use oxkeeper_types::persist::Persist;
    use oxkeeper_types::{Epoch, SessionId};

    /// Restarts a member whose snapshot is ahead of its log. Returns whether it has kept its
    /// directory ID.
    fn keeps_its_record(is_own_snapshot: bool) -> bool {
        let config = configuration("clientPort=0\ndataDir=/data\n", &[]);
        let mut files = FileOptions::from_configuration(&config, 7);
        let disk = Arc::new(FaultDisk::new());
        files.recover.epochs = true;
        let (
            Loaded {
                mut state,
                mut persister,
                ..
            },
            first,
        ) = load_and_classify(disk.clone(), &files, None).unwrap();

        let zxid = |counter| Zxid::new(Epoch(0), counter);
        for counter in 1..=3 {
            let entry = records::entry(SessionId(1), zxid(counter), Txn::Error { code: -1 });
            let mut txn = Vec::new();
            entry.write(&mut txn);
            state.tree.apply(&entry, &mut Vec::new());
            if counter == 1 {
                persister
                    .persist(&[Persist::Append {
                        zxid: zxid(1),
                        txn: txn.into(),
                    }])
                    .unwrap();
            }
        }
        write_frozen(disk.clone(), &files.dirs, &mut state.tree, &files.snapshot).unwrap();

        let handover = Arc::new(SharedState::new(state));
        let history = Arc::new(DataFiles::default());
        *lock(&history.member.stored) = Some(first.history.clone());
        history.synced.store(zxid(1).0, SeqCst);
        let server = StorageContext {
            handover,
            history,
            disk: disk.clone(),
            files,
        };
        bind(&server, persister.take_anchor()).unwrap();
        if is_own_snapshot {
            before_snapshot(&server, zxid(3)).unwrap();
        }

        let (_, second) = load_and_classify(disk.clone(), &server.files, None).unwrap();
        assert!(
            list_logs(&*disk, &server.files.dirs.logs)
                .unwrap()
                .is_empty(),
            "recovery moves the log aside"
        );
        second.history.directory == first.history.directory
    }

    #[test]
    fn a_snapshot_ahead_of_the_log_voids_the_record_only_if_it_was_copied_in() {
        assert_eq!([true, false].map(keeps_its_record), [true, false]);
    }
}

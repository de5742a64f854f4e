//! Keeps `.history` in step with the data files. It runs on the disk thread.

use crate::shared::history::StorageContext;
use crate::util::lock::lock;
use oxkeeper_replica::admission_io::{Record, Store};
use oxkeeper_storage::StorageResult;
use oxkeeper_storage::recovery::anchor::Anchor;
use oxkeeper_storage::recovery::degraded;
use oxkeeper_storage::recovery::identity::HistoryRecord;

pub(super) fn record_of(stored: &HistoryRecord) -> Record {
    let mut record = Record::default();
    (record.directory, record.directories) = (stored.directory, stored.peers.clone());
    (record.identity, record.terms, record.epoch) = (stored.identity, stored.terms.clone(), stored.epoch);
    (record.committed, record.unverified_after) = (stored.committed, stored.unverified_after);
    (record.is_trusted, record.is_chosen) = (stored.is_trusted, stored.is_chosen);
    record
}

/// Writes the markers, and then the last of the records.
pub(super) fn store(server: &StorageContext, stores: Vec<Store>, drops_anchor: bool) -> StorageResult<()> {
    for why in stores.iter().filter_map(|store| store.marker.as_ref()) {
        degraded::mark(&*server.disk, &server.files.dirs, why)?;
    }
    change(server, |stored| {
        stored.anchor.take_if(|_| drops_anchor);
        let Some(Store { record, .. }) = stores.into_iter().next_back() else { return };
        (stored.directory, stored.peers) = (record.directory, record.directories);
        (stored.identity, stored.terms, stored.epoch) = (record.identity, record.terms, record.epoch);
        (stored.committed, stored.unverified_after) = (record.committed, record.unverified_after);
        (stored.is_trusted, stored.is_chosen) = (record.is_trusted, record.is_chosen);
    })
}

pub(super) fn bind(server: &StorageContext, anchor: Option<Anchor>) -> StorageResult<()> {
    change(server, |stored| stored.anchor = anchor)
}

fn change(server: &StorageContext, change: impl FnOnce(&mut HistoryRecord)) -> StorageResult<()> {
    let stored = &server.history.member.stored;
    let Some(before) = lock(stored).clone() else { return Ok(()) };
    let mut record = before.clone();
    change(&mut record);
    if record != before {
        record.store(&*server.disk, &server.files.dirs)?;
        *lock(stored) = Some(record);
    }
    Ok(())
}

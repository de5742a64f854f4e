//! Lets a read that must wait take its watch back with its response. The watch could otherwise fire
//! before the client knows of it.

use crate::shared::server_state::LockedWatches;
use oxkeeper_replica::state::WatchAccess;
use oxkeeper_replica::watch::{WatchKind, WatchTable, WatcherType};
use oxkeeper_types::{ConnId, ErrorCode};
use std::cell::{Cell, RefCell};

pub(super) struct TentativeWatch<'a> {
    table: LockedWatches<'a>,
    /// A watch that the connection did not have before the read.
    added: Cell<Option<(String, WatcherType)>>,
}

impl<'a> TentativeWatch<'a> {
    pub(super) fn on(table: LockedWatches<'a>) -> Self {
        let added = Cell::default();
        TentativeWatch { table, added }
    }

    /// The caller still holds the read lock, so the watch cannot have fired.
    #[cold]
    pub(super) fn take_back(self, conn: ConnId) {
        if let Some((path, kind)) = self.added.into_inner() {
            self.table.with(|table| table.remove(conn, &path, kind));
        }
    }
}

impl WatchAccess for TentativeWatch<'_> {
    fn with<R>(&self, f: impl FnOnce(&mut WatchTable) -> R) -> R {
        self.table.with(f)
    }

    fn register(&self, conn: ConnId, path: &str, kind: WatchKind) -> Result<(), ErrorCode> {
        let watcher = match kind {
            WatchKind::Data => WatcherType::Data,
            WatchKind::Child => WatcherType::Children,
            // The response to an addWatch is too small to wait.
            _ => return self.table.register(conn, path, kind),
        };

        self.table.with(|table| {
            if !table.contains(conn, path, watcher) {
                self.added.set(Some((path.to_owned(), watcher)));
            }
            RefCell::new(table).register(conn, path, kind)
        })
    }
}

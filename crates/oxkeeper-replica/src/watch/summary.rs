//! Watch reports for `wchs`, `wchc`, `wchp` and the matching AdminServer commands.
//!
//! As in ZooKeeper, they cover only the data manager. Child watches appear only in
//! [`WatchTable::count`].

use super::kinds::Modes;
use super::paths::PathId;
use super::table::WatchTable;
use super::watchers::{Slot, Word};
use oxkeeper_types::SessionId;

/// The numbers of `wchs`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Summary {
    /// Connections that have registered a watch, even if all of their watches have fired.
    pub connections: usize,
    pub paths: usize,
    /// Pairs of connection and path.
    pub watches: usize,
}

impl WatchTable {
    /// In constant time.
    pub fn summary(&self) -> Summary {
        Summary {
            connections: self.counts.listed,
            paths: self.counts.data_paths,
            watches: self.counts.data,
        }
    }

    /// The watched paths of each session, both sorted. Expensive with many watches.
    pub fn by_session(&self) -> Vec<(SessionId, Vec<&str>)> {
        let listed = self
            .conns
            .iter()
            .enumerate()
            .filter_map(|(slot, conn)| Some((slot as u32, conn.as_ref()?)));
        let mut all: Vec<_> = listed
            .filter(|(_, conn)| conn.is_listed)
            .map(|(slot, conn)| {
                let is_data = |path: &PathId| {
                    let word = self.paths.word(*path);
                    let modes = match word.as_list() {
                        Some(list) => self.lists[list as usize].modes(Slot(slot)),
                        None => word.modes(),
                    };
                    modes.any(Modes::DATA)
                };
                let mut paths: Vec<_> = conn
                    .paths
                    .iter()
                    .filter(is_data)
                    .map(|path| self.paths.text(path))
                    .collect();
                paths.sort_unstable();
                (conn.session, conn.id, paths)
            })
            .collect();

        all.sort_by_key(|(session, conn, _)| (*session, *conn));
        all.into_iter()
            .map(|(session, _, paths)| (session, paths))
            .collect()
    }

    /// The sessions that watch each path. Paths are sorted, and sessions are in registration order.
    /// Expensive with many watches.
    pub fn by_path(&self) -> Vec<(&str, Vec<SessionId>)> {
        let mut all: Vec<_> = (0..self.paths.slot_count())
            .filter_map(|slot| self.data_watchers_in_slot(slot))
            .collect();
        all.sort_unstable_by_key(|(path, _)| *path);
        all
    }

    /// One entry of [`WatchTable::by_path`]; see [`WatchTable::path_in_slot`].
    pub fn data_watchers_in_slot(&self, slot: usize) -> Option<(&str, Vec<SessionId>)> {
        let path = self.paths.in_slot(slot)?;
        let session = |word: Word| {
            let conn = self.conns[word.slot().0 as usize].as_ref();
            conn.filter(|_| word.modes().any(Modes::DATA))
                .map(|conn| conn.session)
        };

        let word = self.paths.word(path);
        let sessions: Vec<SessionId> = match word.as_list() {
            Some(list) => self.lists[list as usize]
                .iter()
                .filter_map(session)
                .collect(),
            None => session(word).into_iter().collect(),
        };
        (!sessions.is_empty()).then(|| (self.paths.text(path), sessions))
    }

    /// The sessions of [`WatchTable::by_session`], in no particular order.
    pub fn listed_sessions(&self) -> impl Iterator<Item = SessionId> {
        self.conns
            .iter()
            .flatten()
            .filter(|conn| conn.is_listed)
            .map(|conn| conn.session)
    }
}

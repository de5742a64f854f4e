//! The watch table, indexed by path and by connection.
//!
//! Each watch is stored twice: with its path as a [`Word`], for firing, and in its connection's set
//! of paths, for closing. Either entry leads to the other in constant time.
//!
//! ZooKeeper keeps data watches and child watches in separate managers, and its reports count them
//! separately. Here a watch is "in the data manager" if it has one of [`Modes::DATA`].

use super::budget::WatchLimits;
use super::kinds::{Modes, WatchKind, WatcherType};
use super::path_set::PathSet;
use super::paths::{PathId, Paths};
use super::recursive::Recursive;
use super::watchers::{Slot, Watchers, Word};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use oxkeeper_types::{ConnId, Id, SessionId};
use std::fmt;
use std::sync::Arc;

/// All watches of one server.
pub struct WatchTable {
    /// By slot. `None`: the slot is free.
    pub(super) conns: Vec<Option<Conn>>,
    free_slots: Vec<Slot>,
    pub(super) slots: HashMap<ConnId, Slot, FixedState>,
    pub(super) paths: Paths,
    /// The watcher lists of paths that have more than one watcher.
    pub(super) lists: Vec<Watchers>,
    free_lists: Vec<u32>,
    pub(super) recursive: Recursive,
    pub(super) counts: Counts,
    /// Increases by two for each change, to deduplicate events; see [`Conn::seen`].
    pub(super) round: u64,
    /// Watchers triggered per change, by `ChangeKind`.
    pub(super) fan_out: [crate::observability::distribution::Distribution; 4],
    pub(super) limits: WatchLimits,
    /// See [`WatchTable::take_overrun`].
    pub(super) overrun: Vec<ConnId>,
}

/// An open connection.
pub(super) struct Conn {
    pub id: ConnId,
    pub session: SessionId,
    /// Checked when an event is delivered, not when the watch is set.
    pub auth: Arc<[Id]>,
    pub paths: PathSet,
    /// The most paths that it has watched at once.
    pub paths_peak: usize,
    /// The number of paths watched in the data manager.
    pub data_paths: u32,
    /// Whether ZooKeeper's data manager would have an entry for this connection, which the watch
    /// reports show. An entry that becomes empty is dropped by a removal request, but not by firing
    /// (`WatchManager.triggerWatch`, `unwatch`).
    pub is_listed: bool,
    /// The last round that triggered one of its watches, plus one if that watch was in the data
    /// manager.
    pub seen: u64,
    /// It has lost events for lack of memory, so it gets no more.
    pub is_overrun: bool,
}

/// The counts that ZooKeeper's two watch managers would report.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Counts {
    /// Pairs of connection and path.
    pub data: usize,
    pub child: usize,
    /// Paths in the data manager.
    pub data_paths: usize,
    /// Connections in the data manager.
    pub listed: usize,
}

impl Conn {
    /// Updates the counts and the path set after this connection's modes on `path` have changed.
    pub(crate) fn update_modes(
        &mut self,
        path: PathId,
        before: Modes,
        after: Modes,
        counts: &mut Counts,
    ) {
        let change = |part: Modes| after.any(part) as isize - before.any(part) as isize;
        counts.data = counts.data.wrapping_add_signed(change(Modes::DATA));
        counts.child = counts.child.wrapping_add_signed(change(Modes::CHILD));
        self.data_paths = self
            .data_paths
            .wrapping_add_signed(change(Modes::DATA) as i32);
        match (before == Modes::NONE, after == Modes::NONE) {
            (true, false) => {
                self.paths.insert(path);
                self.paths_peak = self.paths_peak.max(self.paths.len());
            }
            (false, true) => self.paths.remove(path),
            _ => {}
        }
    }
}

impl fmt::Debug for WatchTable {
    /// Prints only counts, because there may be millions of watches.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WatchTable")
            .field("connections", &self.slots.len())
            .field("counts", &self.counts)
            .finish()
    }
}

impl Default for WatchTable {
    fn default() -> WatchTable {
        WatchTable::new()
    }
}

impl WatchTable {
    pub fn new() -> WatchTable {
        WatchTable::with_seed(0)
    }

    /// `seed` seeds the path hash, so that clients cannot choose colliding paths. It does not
    /// affect any output.
    pub fn with_seed(seed: u64) -> WatchTable {
        WatchTable {
            conns: Vec::new(),
            free_slots: Vec::new(),
            slots: HashMap::with_hasher(FixedState::with_seed(seed)),
            paths: Paths::new(seed),
            lists: Vec::new(),
            free_lists: Vec::new(),
            recursive: Recursive::default(),
            counts: Counts::default(),
            round: 0,
            fan_out: Default::default(),
            limits: WatchLimits::default(),
            overrun: Vec::new(),
        }
    }

    /// Adds a connection that has a session, so that it can register watches.
    pub fn open(&mut self, conn: ConnId, session: SessionId, auth: Arc<[Id]>) {
        let slot = self.free_slots.pop().unwrap_or_else(|| {
            self.conns.push(None);
            assert!(
                self.conns.len() <= Slot::COUNT_MAX,
                "{} open connections are too many",
                self.conns.len()
            );
            Slot(self.conns.len() as u32 - 1)
        });
        let before = self.slots.insert(conn, slot);
        assert_eq!(
            before, None,
            "{conn:?} of session {session} is opened twice"
        );

        let paths = PathSet::default();
        let new = Conn {
            id: conn,
            session,
            auth,
            paths,
            paths_peak: 0,
            data_paths: 0,
            is_listed: false,
            seen: 0,
            is_overrun: false,
        };
        self.conns[slot.0 as usize] = Some(new);
    }

    /// Sets the identities used to authorise the connection's events. Ignored if it is not open.
    pub fn set_auth(&mut self, conn: ConnId, auth: Arc<[Id]>) {
        if let Some(&slot) = self.slots.get(&conn) {
            self.conn(slot).auth = auth;
        }
    }

    /// Removes a connection and all of its watches. Ignored if it is not open.
    pub fn close(&mut self, conn: ConnId) {
        let Some(slot) = self.slots.remove(&conn) else {
            return;
        };

        let mut paths: Vec<PathId> = std::mem::take(&mut self.conn(slot).paths).iter().collect();
        // Memory order saves most cache misses.
        paths.sort_unstable_by_key(|path| path.0);
        for path in paths {
            let before = self.modes(slot, path);
            self.counts.data -= before.any(Modes::DATA) as usize;
            self.counts.child -= before.any(Modes::CHILD) as usize;
            self.update_path(slot, path, before, Modes::NONE);
        }

        let gone = self.conns[slot.0 as usize].take();
        self.counts.listed -= gone.is_some_and(|gone| gone.is_listed) as usize;
        self.free_slots.push(slot);
    }

    /// Like [`WatchTable::close`] for a connection with at most `paths_max` watched paths.
    /// Otherwise it removes that many and returns false.
    pub fn close_within(&mut self, conn: ConnId, paths_max: usize) -> bool {
        let is_large = |slot: &Slot| {
            self.conns[slot.0 as usize]
                .as_ref()
                .is_some_and(|conn| conn.paths.len() > paths_max)
        };
        let Some(slot) = self.slots.get(&conn).copied().filter(is_large) else {
            self.close(conn);
            return true;
        };

        let paths: Vec<PathId> = self.conn(slot).paths.iter().take(paths_max).collect();
        for path in paths {
            let before = self.modes(slot, path);
            self.update_path(slot, path, before, Modes::NONE);
            open_conn(&mut self.conns, slot).update_modes(
                path,
                before,
                Modes::NONE,
                &mut self.counts,
            );
        }

        false
    }

    /// Registers a watch, idempotently. Returns false if the connection is not open, since a
    /// request may complete after its connection has closed (`WatchManager.addWatch` on a stale
    /// connection).
    pub fn add(&mut self, conn: ConnId, path: &str, kind: WatchKind) -> bool {
        let Some(&slot) = self.slots.get(&conn) else {
            return false;
        };

        let hash = self.paths.hash(path);
        let (id, before, after) = match self.paths.find(hash, path) {
            None => {
                let id = self.paths.insert(hash, path, Word::new(slot, kind.modes()));
                self.counts.data_paths += kind.modes().any(Modes::DATA) as usize;
                if kind.modes().any(Modes::RECURSIVE) {
                    self.recursive.add(&self.paths, id, slot);
                }
                (id, Modes::NONE, kind.modes())
            }
            Some(id) => {
                let before = self.modes(slot, id);
                let after = before.with(kind.modes());
                if after == before {
                    return true;
                }
                self.update_path(slot, id, before, after);
                (id, before, after)
            }
        };

        let WatchTable { conns, counts, .. } = self;
        let entry = open_conn(conns, slot);
        entry.update_modes(id, before, after, counts);
        if after.any(Modes::DATA) && !entry.is_listed {
            entry.is_listed = true;
            counts.listed += 1;
        }

        true
    }

    /// Whether the connection has a watch of this type on `path` (`DataTree.containsWatcher`).
    pub fn contains(&self, conn: ConnId, path: &str, kind: WatcherType) -> bool {
        self.find(conn, path)
            .is_some_and(|(_, _, modes)| modes.any(kind.modes()))
    }

    /// Removes the watches that [`WatchTable::contains`] matches, and returns whether there were
    /// any (`DataTree.removeWatch`).
    pub fn remove(&mut self, conn: ConnId, path: &str, kind: WatcherType) -> bool {
        let Some((slot, id, before)) = self.find(conn, path) else {
            return false;
        };
        let after = before.without(kind.modes());
        if after == before {
            return false;
        }

        self.update_path(slot, id, before, after);
        let WatchTable { conns, counts, .. } = self;
        let entry = open_conn(conns, slot);
        entry.update_modes(id, before, after, counts);

        let left_data = before.any(Modes::DATA) && !after.any(Modes::DATA);
        if left_data && entry.data_paths == 0 && entry.is_listed {
            entry.is_listed = false;
            counts.listed -= 1;
        }

        true
    }

    /// The number of (connection, path) pairs in each manager, summed (`DataTree.getWatchCount`). A
    /// persistent watch counts twice and a recursive one once.
    pub fn count(&self) -> usize {
        self.counts.data + self.counts.child
    }

    fn conn(&mut self, slot: Slot) -> &mut Conn {
        open_conn(&mut self.conns, slot)
    }

    pub(super) fn find(&self, conn: ConnId, path: &str) -> Option<(Slot, PathId, Modes)> {
        let slot = *self.slots.get(&conn)?;
        let id = self.paths.find(self.paths.hash(path), path)?;
        let modes = self.modes(slot, id);
        (modes != Modes::NONE).then_some((slot, id, modes))
    }

    fn modes(&self, slot: Slot, path: PathId) -> Modes {
        let word = self.paths.word(path);
        match word.as_list() {
            Some(list) => self.lists[list as usize].modes(slot),
            None if word.slot() == slot => word.modes(),
            None => Modes::NONE,
        }
    }

    /// Updates the path's entry for a watch, and removes the path with its last watcher.
    fn update_path(&mut self, slot: Slot, path: PathId, before: Modes, after: Modes) {
        match (before.any(Modes::RECURSIVE), after.any(Modes::RECURSIVE)) {
            (false, true) => self.recursive.add(&self.paths, path, slot),
            (true, false) => self.recursive.remove(&self.paths, path, slot),
            _ => {}
        }

        let had_data = self.has_data(path);
        let word = self.paths.word(path);
        let has_data = match word.as_list() {
            Some(list) => self.update_list(path, list, slot, after),
            // A second connection begins to watch the path.
            None if word.slot() != slot => {
                let list = self.make_list(path, word);
                self.update_list(path, list, slot, after)
            }
            None if after == Modes::NONE => {
                self.paths.remove(path);
                false
            }
            None => {
                self.paths.set_word(path, Word::new(slot, after));
                after.any(Modes::DATA)
            }
        };

        self.counts.data_paths += has_data as usize;
        self.counts.data_paths -= had_data as usize;
    }

    /// Sets one watcher's modes in the path's list. Returns whether the path still has a watch in
    /// the data manager.
    #[inline]
    fn update_list(&mut self, path: PathId, list: u32, slot: Slot, modes: Modes) -> bool {
        self.lists[list as usize].set(slot, modes);
        let has_data = self.lists[list as usize].has(Modes::DATA);
        self.fold_list(path, list);
        has_data
    }

    /// Whether the path has a watch in the data manager.
    pub(super) fn has_data(&self, path: PathId) -> bool {
        let word = self.paths.word(path);
        match word.as_list() {
            Some(list) => self.lists[list as usize].has(Modes::DATA),
            None => word.modes().any(Modes::DATA),
        }
    }

    /// Moves the only watcher of a path into a list, to make room for a second one.
    fn make_list(&mut self, path: PathId, only: Word) -> u32 {
        let number = self.free_lists.pop().unwrap_or_else(|| {
            self.lists.push(Watchers::default());
            self.lists.len() as u32 - 1
        });
        self.lists[number as usize].set(only.slot(), only.modes());
        self.paths.set_word(path, Word::list(number));
        number
    }

    /// Frees a list that has at most one watcher left, and removes the path if it has none.
    pub(super) fn fold_list(&mut self, path: PathId, number: u32) {
        let list = &mut self.lists[number as usize];
        if list.len() > 1 {
            return;
        }

        let last = std::mem::take(list).iter().next();
        self.free_lists.push(number);
        match last {
            Some(word) => self.paths.set_word(path, word),
            None => self.paths.remove(path),
        }

        if self.free_lists.len() == self.lists.len() {
            self.lists = Vec::new();
            self.free_lists = Vec::new();
        }
    }
}

pub(super) fn open_conn(conns: &mut [Option<Conn>], slot: Slot) -> &mut Conn {
    let conn = conns.get_mut(slot.0 as usize).and_then(Option::as_mut);
    conn.unwrap_or_else(|| panic!("slot {slot:?} is not open"))
}

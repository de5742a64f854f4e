//! The memory of the watches, and the limits on new ones.

use super::table::{WatchTable, open_conn};
use super::watchers::Slot;
use crate::interface::output::Delivery;
use crate::read::limits::MultiReadLimits;
use oxkeeper_types::{ConnId, ErrorCode};

/// A connection's entry in a path's list, and the path's in the connection's set.
const WATCH_BYTES: usize = 24;

/// A path's entries in tables that may just have doubled.
const PATH_BYTES: usize = 96;

/// A connection may hold this many times the memory that is still free.
const SHARE_FACTOR: u64 = 3;

/// No limit by default.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct WatchLimits {
    /// Of [`WatchTable::memory`].
    pub bytes_max: Option<u64>,
    /// `maxSessionWatches`: the paths that one connection may watch.
    pub paths_max: Option<usize>,
    /// What watches that clients had before may take beyond `bytes_max`. Not API.
    #[doc(hidden)]
    pub restored_bytes: u64,
    /// The memory for the deliveries of one apply batch. Not API.
    #[doc(hidden)]
    pub delivery_bytes_max: Option<u64>,
    /// Here because [`crate::Options`] cannot grow, and every read can reach the table. Not API.
    #[doc(hidden)]
    pub multi_read: MultiReadLimits,
}

/// Removed paths leave holes in the text, until they are a quarter of it.
fn text_cost(bytes: usize) -> usize {
    bytes + bytes / 2
}

fn cost(paths: usize, text_bytes: usize) -> u64 {
    (paths * (WATCH_BYTES + PATH_BYTES) + text_cost(text_bytes)) as u64
}

impl WatchTable {
    /// An estimate in bytes, in constant time.
    pub fn memory(&self) -> u64 {
        (self.count() * WATCH_BYTES
            + self.paths.len() * PATH_BYTES
            + text_cost(self.paths.text_bytes())) as u64
    }

    pub fn limits_mut(&mut self) -> &mut WatchLimits {
        &mut self.limits
    }

    /// The most deliveries for which there is memory.
    pub(super) fn deliveries_max(&self) -> usize {
        let count =
            self.limits.delivery_bytes_max.unwrap_or(u64::MAX) / size_of::<Delivery>() as u64;
        usize::try_from(count).unwrap_or(usize::MAX)
    }

    /// Drops the events from `first` on of the connections that have the most, until there is some
    /// room again. One transaction can change any number of nodes, each with any number of watchers.
    #[cold]
    pub(super) fn shed_events(&mut self, deliveries: &mut Vec<Delivery>, first: usize) {
        let mut counts = vec![0; self.conns.len()];
        for delivery in deliveries[first..].iter().filter(|it| !it.is_reply) {
            if let Some(slot) = self.slots.get(&delivery.conn) {
                counts[slot.0 as usize] += 1;
            }
        }

        let mut kept = deliveries.len();
        let mut slots = Vec::from_iter((0..counts.len()).filter(|slot| counts[*slot] > 0));
        slots.sort_by_key(|slot| counts[*slot]);
        while kept > self.deliveries_max() / 8 * 7
            && let Some(slot) = slots.pop()
        {
            kept -= counts[slot];
            let conn = open_conn(&mut self.conns, Slot(slot as u32));
            conn.is_overrun = true;
            self.overrun.push(conn.id);
        }

        let is_dropped = |it: &mut Delivery| {
            let conn = self.open_connection(it.conn);
            !it.is_reply && conn.is_some_and(|conn| conn.is_overrun)
        };
        deliveries.extract_if(first.., is_dropped).for_each(drop);
    }

    /// The connections that have lost events. The I/O layer must close them without sending any more
    /// output, so that no connected client misses one. Not API.
    #[doc(hidden)]
    #[inline]
    pub fn take_overrun(&mut self) -> Option<Vec<ConnId>> {
        (!self.overrun.is_empty()).then(|| std::mem::take(&mut self.overrun))
    }

    fn room(&self) -> u64 {
        self.limits
            .bytes_max
            .map_or(u64::MAX, |max| max.saturating_sub(self.memory()))
    }

    /// Whether the connection may watch `path`. One that leaks watches leaves room for the others.
    pub(crate) fn admit(&self, conn: ConnId, path: &str) -> Result<(), ErrorCode> {
        let paths = self.watched_path_count(conn) + 1;
        // Its other paths are assumed to be as long as this one, unless the table has less text.
        let text_bytes = ((paths - 1) * path.len()).min(self.paths.text_bytes()) + path.len();
        let room_needed = (cost(paths, text_bytes) / SHARE_FACTOR).max(cost(1, path.len()));

        let code = if self.limits.paths_max.is_some_and(|max| paths > max) {
            ErrorCode::QuotaExceeded
        } else if room_needed > self.room() {
            // As for a write without space: every client knows this code.
            ErrorCode::NotReadOnly
        } else {
            return Ok(());
        };

        // Another watch on a path that the connection already watches adds no entry.
        if self.find(conn, path).is_some() {
            return Ok(());
        }

        // A cache sets each watch again when it has fired, and must not lose its place for that.
        let replaces_a_watch = self
            .open_connection(conn)
            .is_some_and(|conn| paths <= conn.paths_peak);
        if replaces_a_watch && code == ErrorCode::NotReadOnly {
            self.admit_restored(1, path.len())
        } else {
            Err(code)
        }
    }

    /// The same for watches that a client had before, which only a lack of memory refuses.
    pub(crate) fn admit_restored(&self, paths: usize, text_bytes: usize) -> Result<(), ErrorCode> {
        let needed = self.memory() + cost(paths, text_bytes);
        let limits = &self.limits;
        if limits
            .bytes_max
            .is_some_and(|max| needed > max.saturating_add(limits.restored_bytes))
        {
            Err(ErrorCode::NotReadOnly)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::{WatchKind, WatcherType};
    use oxkeeper_types::SessionId;

    /// Returns how many watches were admitted, and the error that followed.
    fn fill(table: &mut WatchTable, conn: u64) -> (usize, ErrorCode) {
        table.open(ConnId(conn), SessionId(conn as i64), [].into());
        let mut add = |path: &str| {
            table
                .admit(ConnId(conn), path)
                .map(|()| assert!(table.add(ConnId(conn), path, WatchKind::Data)))
        };
        (0..100_000)
            .find_map(|n| Some((n, add(&format!("/{conn}/{n:06}")).err()?)))
            .unwrap()
    }

    #[test]
    fn each_leaking_connection_takes_three_quarters_of_what_is_left() {
        let mut table = WatchTable::new();
        table.limits_mut().bytes_max = Some(1 << 20);
        let [(first, code), (second, _)] = [1, 2].map(|conn| fill(&mut table, conn));

        assert_eq!(
            (code, (first + second / 2) / second),
            (ErrorCode::NotReadOnly, 4)
        );
        assert!(
            (93..=94).contains(&((table.memory() * 100) >> 20)),
            "{}",
            table.memory()
        );
        assert_eq!(
            table.admit(ConnId(1), "/1/000000"),
            Ok(()),
            "it already watches this path"
        );
        assert!(table.admit_restored(10, 100).is_ok() && table.admit_restored(first, 0).is_err());

        [1, 2]
            .into_iter()
            .for_each(|conn| table.close(ConnId(conn)));
        assert_eq!(table.memory(), 0);
    }

    #[test]
    fn a_full_table_takes_over_watches_and_lets_their_client_replace_them() {
        let mut table = WatchTable::new();
        table.limits_mut().bytes_max = Some(1 << 20);
        let (count, _) = fill(&mut table, 1);
        *table.limits_mut() = WatchLimits {
            bytes_max: Some(table.memory() / 2),
            restored_bytes: table.memory(),
            paths_max: None,
            ..WatchLimits::default()
        };

        assert!(table.admit_restored(count / 4, 0).is_ok());
        assert!(table.admit_restored(count, 0).is_err());
        assert_eq!(table.admit(ConnId(1), "/new"), Err(ErrorCode::NotReadOnly));

        assert!(table.remove(ConnId(1), "/1/000000", WatcherType::Any));
        assert_eq!(table.admit(ConnId(1), "/new"), Ok(()));
    }

    #[test]
    fn one_long_path_is_not_priced_like_many() {
        let mut table = WatchTable::new();
        table.limits_mut().paths_max = Some(1000);
        fill(&mut table, 1);
        *table.limits_mut() = WatchLimits {
            bytes_max: Some(1 << 20),
            ..WatchLimits::default()
        };
        assert_eq!(table.admit(ConnId(1), &"x".repeat(2000)), Ok(()));
    }

    #[test]
    fn the_limit_of_a_session_counts_its_own_paths() {
        let mut table = WatchTable::new();
        table.limits_mut().paths_max = Some(3);
        assert_eq!(
            [1, 2].map(|conn| fill(&mut table, conn)),
            [(3, ErrorCode::QuotaExceeded); 2]
        );
    }
}

//! Counts the shared buffers that only unsent responses keep alive, each once.
//!
//! A buffer that the tree still has takes no further memory, however slowly its clients read.

use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_proto::internal::SharedBytes;
use oxkeeper_types::ConnId;
use std::collections::BTreeMap;

/// How many buffers [`HeldBuffers::on_tree_changed`] visits per call, on average.
const VISITS_PER_CHANGE: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct HeldBuffers {
    table: Mutex<Table>,
    bytes: AtomicUsize,
}

#[derive(Debug, Default)]
struct Table {
    by_address: BTreeMap<usize, Held>,
    /// The number of holds for each connection and address.
    by_holder: BTreeMap<(ConnId, usize), usize>,
    unused_visits: usize,
}

#[derive(Debug)]
struct Held {
    buffer: SharedBytes,
    holds: usize,
    /// Its part of [`HeldBuffers::bytes`].
    counted: usize,
}

/// Accompanies one unsent response's reference to a buffer.
#[derive(Debug)]
pub(crate) struct Hold {
    address: usize,
    conn: ConnId,
    all: Arc<HeldBuffers>,
}

fn address(buffer: &SharedBytes) -> usize {
    SharedBytes::as_ptr(buffer).addr()
}

impl HeldBuffers {
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// What holding these buffers would add, if the tree then dropped them.
    pub(crate) fn cost<'a>(&self, buffers: impl Iterator<Item = &'a SharedBytes>) -> usize {
        let table = lock(&self.table);
        buffers
            .filter(|buffer| !table.by_address.contains_key(&address(buffer)))
            .map(|buffer| buffer.capacity())
            .sum()
    }

    /// The counted bytes that each connection holds, alone or with others.
    pub(crate) fn by_connection(&self) -> BTreeMap<ConnId, usize> {
        let table = lock(&self.table);
        let mut bytes = BTreeMap::new();

        for (conn, address) in table.by_holder.keys() {
            *bytes.entry(*conn).or_default() += table.by_address[address].counted;
        }
        bytes
    }

    pub(crate) fn hold(self: &Arc<Self>, buffer: &SharedBytes, conn: ConnId) -> Hold {
        let address = address(buffer);
        let mut table = lock(&self.table);
        let held = table.by_address.entry(address).or_insert_with(|| Held {
            buffer: buffer.clone(),
            holds: 0,
            counted: 0,
        });

        held.holds += 1;
        self.recount(held);
        *table.by_holder.entry((conn, address)).or_default() += 1;

        Hold {
            address,
            conn,
            all: self.clone(),
        }
    }

    /// Finds the buffers that the tree has dropped. Returns whether the count has grown.
    pub(crate) fn on_tree_changed(&self) -> bool {
        let mut table = lock(&self.table);
        table.unused_visits += VISITS_PER_CHANGE;
        if table.unused_visits < table.by_address.len() {
            return false;
        }

        let before = self.bytes();
        table.unused_visits = 0;
        table
            .by_address
            .values_mut()
            .for_each(|held| self.recount(held));
        self.bytes() > before
    }

    /// Counts the buffer if only unsent responses still refer to it.
    fn recount(&self, held: &mut Held) {
        // The table has a reference too.
        let has_other_owner = SharedBytes::strong_count(&held.buffer) > held.holds + 1;
        let counted = if has_other_owner {
            0
        } else {
            held.buffer.capacity()
        };

        if counted != held.counted {
            self.bytes
                .fetch_add(counted.wrapping_sub(held.counted), Relaxed);
            held.counted = counted;
        }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut table = lock(&self.all.table);
        let held = table
            .by_address
            .get_mut(&self.address)
            .expect("each hold is counted");

        held.holds -= 1;
        if held.holds == 0 {
            self.all.bytes.fetch_sub(held.counted, Relaxed);
            table.by_address.remove(&self.address);
        }

        let holder = (self.conn, self.address);
        let holds = table
            .by_holder
            .get_mut(&holder)
            .expect("each hold is counted");
        *holds -= 1;
        if *holds == 0 {
            table.by_holder.remove(&holder);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_counts_once_from_leaving_the_tree_until_its_last_hold_ends() {
        let all = Arc::new(HeldBuffers::default());
        let in_tree = SharedBytes::new(vec![0; 100]);
        let other = SharedBytes::new(vec![0; 7]);

        let first = (in_tree.clone(), all.hold(&in_tree, ConnId(1)));
        let second = (in_tree.clone(), all.hold(&in_tree, ConnId(2)));
        assert!(!all.on_tree_changed());
        assert_eq!(
            (all.bytes(), all.cost([&in_tree, &other].into_iter())),
            (0, 7)
        );
        assert_eq!(all.by_connection(), [(ConnId(1), 0), (ConnId(2), 0)].into());

        drop(in_tree);
        assert!(all.on_tree_changed());
        assert_eq!(all.bytes(), 100);

        drop(first);
        assert_eq!(all.by_connection(), [(ConnId(2), 100)].into());
        assert_eq!(all.bytes(), 100);

        drop(second);
        assert_eq!(all.bytes(), 0);
    }
}

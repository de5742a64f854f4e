//! Counts the shared buffers that only unsent responses keep alive, each once.
//!
//! A buffer that the tree still has takes no further memory, however slowly its clients read.

use super::memory::{Account, Ledger, Reservation};
use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_proto::internal::SharedBytes;
use oxkeeper_types::ConnId;
use std::collections::BTreeMap;

/// How many buffers [`HeldBuffers::on_tree_changed`] visits per call, on average.
const VISITS_PER_CHANGE: usize = 256;

/// It visits one more for each of this many bytes that the tree has dropped. What it has yet to find
/// is then a small part of even the smallest buffers.
const DROPPED_BYTES_PER_VISIT: usize = 64;

#[derive(Debug)]
pub(crate) struct HeldBuffers {
    table: Mutex<Table>,
    ledger: Arc<Ledger>,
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
    /// Empty while the tree has the buffer too.
    counted: Reservation,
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
    pub(crate) fn new(ledger: Arc<Ledger>) -> HeldBuffers {
        HeldBuffers {
            table: Mutex::default(),
            ledger,
        }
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
            *bytes.entry(*conn).or_default() += table.by_address[address].counted.bytes();
        }
        bytes
    }

    pub(crate) fn hold(self: &Arc<Self>, buffer: &SharedBytes, conn: ConnId) -> Hold {
        let address = address(buffer);
        let mut table = lock(&self.table);
        let held = table.by_address.entry(address).or_insert_with(|| Held {
            buffer: buffer.clone(),
            holds: 0,
            counted: self.ledger.open(Account::Buffers),
        });

        held.holds += 1;
        held.recount();
        *table.by_holder.entry((conn, address)).or_default() += 1;

        Hold {
            address,
            conn,
            all: self.clone(),
        }
    }

    /// Finds the buffers that the tree has dropped. Returns whether the count has grown.
    pub(crate) fn on_tree_changed(&self, dropped_bytes: usize) -> bool {
        let mut table = lock(&self.table);
        table.unused_visits += VISITS_PER_CHANGE + dropped_bytes / DROPPED_BYTES_PER_VISIT;
        if table.unused_visits < table.by_address.len() {
            return false;
        }

        table.unused_visits = 0;
        let mut has_grown = false;
        for held in table.by_address.values_mut() {
            has_grown |= held.recount();
        }
        has_grown
    }
}

impl Held {
    /// Counts the buffer if only unsent responses still refer to it. Returns whether that is new.
    fn recount(&mut self) -> bool {
        // The table has a reference too.
        let has_other_owner = SharedBytes::strong_count(&self.buffer) > self.holds + 1;
        let bytes = if has_other_owner {
            0
        } else {
            self.buffer.capacity()
        };

        let has_grown = bytes > self.counted.bytes();
        self.counted.resize(bytes);
        has_grown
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
        let all = Arc::new(HeldBuffers::new(Arc::default()));
        let bytes = || all.ledger.balance(Account::Buffers);
        let in_tree = SharedBytes::new(vec![0; 100]);
        let other = SharedBytes::new(vec![0; 7]);

        let first = (in_tree.clone(), all.hold(&in_tree, ConnId(1)));
        let second = (in_tree.clone(), all.hold(&in_tree, ConnId(2)));
        assert!(!all.on_tree_changed(0));
        assert_eq!((bytes(), all.cost([&in_tree, &other].into_iter())), (0, 7));
        assert_eq!(all.by_connection(), [(ConnId(1), 0), (ConnId(2), 0)].into());

        drop(in_tree);
        assert!(all.on_tree_changed(0));
        assert_eq!(bytes(), 100);

        drop(first);
        assert_eq!(all.by_connection(), [(ConnId(2), 100)].into());
        assert_eq!(bytes(), 100);

        drop(second);
        assert_eq!(bytes(), 0);
    }

    #[test]
    fn many_buffers_count_as_soon_as_the_tree_has_dropped_a_small_part() {
        const VALUE_BYTES: usize = 2000;
        let all = Arc::new(HeldBuffers::new(Arc::default()));
        let mut in_tree = Vec::from_iter((0..5000).map(|_| SharedBytes::new(vec![0; VALUE_BYTES])));
        let hold = |value: &SharedBytes| (value.clone(), all.hold(value, ConnId(1)));
        let _responses = Vec::from_iter(in_tree.iter().map(hold));

        in_tree.drain(..250);
        assert!(all.on_tree_changed(250 * VALUE_BYTES));
        assert_eq!(
            all.ledger.balance(Account::Buffers),
            250 * VALUE_BYTES as u64
        );
    }
}

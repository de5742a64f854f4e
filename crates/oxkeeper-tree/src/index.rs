//! Finds a child by its parent and name: one hash probe, no allocation.
//!
//! The hash tables use open addressing over pairs of hash and node id, so that a probe touches one
//! cache line and growing never touches a node. They are sharded, so that no single resize takes
//! long.

use crate::node::{NodeId, Record};
use crate::relocation::Relocation;
use crate::slab::Slab;
use foldhash::fast::FixedState;
use std::hash::{BuildHasher, Hasher};

/// A million nodes are about a thousand per table, which grows in some microseconds.
const SHARDS: usize = 1 << SHARD_BITS;
const SHARD_BITS: u32 = 10;

/// A smaller tree uses one table, which saves a cache miss per lookup.
const SHARDED_NODES_MIN: usize = 12_000;

/// Slots of a table that has any.
const SLOTS_MIN: usize = 8;

#[derive(Clone, Copy)]
struct Entry {
    hash: u32,
    /// [`NodeId::NONE`] where the slot is empty.
    id: NodeId,
}

const EMPTY: Entry = Entry {
    hash: 0,
    id: NodeId::NONE,
};

/// A linear probing table with a power-of-two size, at most three quarters full.
#[derive(Default)]
struct Shard {
    slots: Box<[Entry]>,
    used: usize,
}

impl Shard {
    fn mask(&self) -> usize {
        self.slots.len() - 1
    }

    fn insert(&mut self, entry: Entry) {
        if (self.used + 1) * 4 > self.slots.len() * 3 {
            self.resize((self.slots.len() * 2).max(SLOTS_MIN));
        }
        self.put(entry);
        self.used += 1;
    }

    fn resize(&mut self, slots: usize) {
        for old in std::mem::replace(&mut self.slots, vec![EMPTY; slots].into_boxed_slice()) {
            if old.id != NodeId::NONE {
                self.put(old);
            }
        }
    }

    /// Stores an entry in the first empty slot from its hash on. The table must have one.
    fn put(&mut self, entry: Entry) {
        let mut at = entry.hash as usize & self.mask();
        while self.slots[at].id != NodeId::NONE {
            at = (at + 1) & self.mask();
        }
        self.slots[at] = entry;
    }

    /// Returns whether the entry existed. Later entries shift back, so that no probe sequence has a
    /// gap.
    fn remove(&mut self, hash: u32, id: NodeId) -> bool {
        if self.used == 0 {
            return false;
        }

        let mask = self.mask();
        let mut hole = hash as usize & mask;
        while self.slots[hole].id != id {
            if self.slots[hole].id == NodeId::NONE {
                return false;
            }
            hole = (hole + 1) & mask;
        }

        let mut at = hole;
        loop {
            at = (at + 1) & mask;
            let entry = self.slots[at];
            if entry.id == NodeId::NONE {
                break;
            }

            // A lookup probes forwards from an entry's home slot, so the entry must not move before
            // it. With the hole at 5, an entry at 7 moves if its home is 4 or 5, but not if it
            // is 6.
            let from_home = at.wrapping_sub(entry.hash as usize) & mask;
            let from_hole = at.wrapping_sub(hole) & mask;
            if from_home >= from_hole {
                self.slots[hole] = entry;
                hole = at;
            }
        }

        self.slots[hole] = EMPTY;
        self.used -= 1;
        true
    }
}

pub(crate) struct Index {
    shards: Box<[Shard]>,
    state: FixedState,
}

impl Index {
    /// The top bits choose the table, the low ones the slot in it.
    fn shard_of(&self, hash: u32) -> usize {
        (hash >> (32 - SHARD_BITS)) as usize & (self.shards.len() - 1)
    }

    pub(crate) fn new(seed: u64) -> Index {
        Index {
            shards: Box::new([Shard::default()]),
            state: FixedState::with_seed(seed),
        }
    }

    #[inline]
    pub(crate) fn hash(&self, parent: NodeId, name: &str) -> u32 {
        let mut hasher = self.state.build_hasher();
        hasher.write_u32(parent.0);
        hasher.write(name.as_bytes());
        let hash = hasher.finish();
        (hash ^ (hash >> 32)) as u32
    }

    #[inline]
    pub(crate) fn find(
        &self,
        nodes: &Slab<Record>,
        parent: NodeId,
        name: &str,
        hash: u32,
    ) -> Option<NodeId> {
        let shard = &self.shards[self.shard_of(hash)];
        if shard.used == 0 {
            return None;
        }

        let mut at = hash as usize & shard.mask();
        loop {
            let entry = shard.slots[at];
            if entry.id == NodeId::NONE {
                return None;
            }
            if entry.hash == hash {
                let node = nodes.get(entry.id.0);
                if node.parent == parent && node.content.name() == name {
                    return Some(entry.id);
                }
            }
            at = (at + 1) & shard.mask();
        }
    }

    /// Adds a node that is not yet here, under the hash of its parent and name.
    pub(crate) fn insert(&mut self, hash: u32, id: NodeId) {
        // Split the single table of a small tree once the tree has outgrown it.
        if let [only] = &mut *self.shards
            && only.used >= SHARDED_NODES_MIN
        {
            let entries = std::mem::take(&mut only.slots);
            self.shards = (0..SHARDS).map(|_| Shard::default()).collect();
            entries
                .iter()
                .filter(|entry| entry.id != NodeId::NONE)
                .for_each(|entry| self.insert(entry.hash, entry.id));
        }

        self.shards[self.shard_of(hash)].insert(Entry { hash, id });
    }

    pub(crate) fn remove(&mut self, hash: u32, id: NodeId) {
        assert!(
            self.shards[self.shard_of(hash)].remove(hash, id),
            "node {id:?} is not in the index under {hash:x}"
        );
    }

    pub(crate) fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Shrinks a table, if it exists, so that it is at most two thirds full. Returns the work, in
    /// bytes.
    pub(crate) fn shrink(&mut self, shard: usize) -> usize {
        let Some(shard) = self.shards.get_mut(shard) else {
            return 0;
        };
        let slots = (shard.used * 3 / 2).next_power_of_two().max(SLOTS_MIN);
        if slots >= shard.slots.len() {
            return 0;
        }

        let work = size_of_val(&*shard.slots);
        shard.resize(slots);
        work
    }

    pub(crate) fn relocate(&mut self, shard: usize, relocation: &mut Relocation) {
        let Some(Shard { slots, .. }) = self.shards.get_mut(shard) else {
            return;
        };
        relocation.visit(slots.as_ptr().addr(), size_of_val(&**slots), || {
            *slots = slots.clone();
            slots.as_ptr().addr()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn every_entry_survives_the_split_into_shards() {
        let mut index = Index::new(1);
        let ids = (0..2 * SHARDED_NODES_MIN as u32).map(NodeId);
        ids.clone()
            .for_each(|id| index.insert(index.hash(id, "n"), id));

        assert_eq!(index.shards.len(), SHARDS);
        ids.for_each(|id| index.remove(index.hash(id, "n"), id));
        assert!(index.shards.iter().all(|shard| shard.used == 0));
    }

    #[test]
    fn entries_stay_findable_while_neighbours_come_and_go() {
        // Few hash values, so that runs collide and wrap around.
        let mut shard = Shard::default();
        let mut model = BTreeMap::new();
        let mut rng = oxkeeper_types::internal::Rng(1);

        for n in 0..20_000u32 {
            let choice = rng.draw() as u32;
            let fewer = (n / 2000) % 2 == 1;
            if !model.is_empty() && choice % 8 < if fewer { 5 } else { 3 } {
                let key = *model.keys().nth(choice as usize % model.len()).unwrap();
                assert!(shard.remove(model.remove(&key).unwrap(), NodeId(key)));
            } else {
                let hash = (choice % 5) * 61 + choice % 3;
                shard.insert(Entry {
                    hash,
                    id: NodeId(n),
                });
                model.insert(n, hash);
            }

            assert_eq!(shard.used, model.len());
            for (key, hash) in model.iter().take(20) {
                let mut at = *hash as usize & shard.mask();
                while shard.slots[at].id != NodeId(*key) {
                    assert_ne!(
                        shard.slots[at].id,
                        NodeId::NONE,
                        "{key} under {hash} is lost after step {n}"
                    );
                    at = (at + 1) & shard.mask();
                }
            }
        }

        assert!(!shard.remove(0, NodeId(u32::MAX - 1)));
    }

    #[test]
    fn a_shrunk_table_keeps_its_entries() {
        let mut index = Index::new(1);
        (0..1000)
            .map(NodeId)
            .for_each(|id| index.insert(index.hash(id, "n"), id));
        (10..1000)
            .map(NodeId)
            .for_each(|id| index.remove(index.hash(id, "n"), id));

        index.shrink(0);
        assert_eq!(index.shards[0].slots.len(), 16);

        (0..10)
            .map(NodeId)
            .for_each(|id| index.remove(index.hash(id, "n"), id));
        assert_eq!(index.shards[0].used, 0);
    }
}

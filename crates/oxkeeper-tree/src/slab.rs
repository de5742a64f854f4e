//! A chunked slab of values with small integer ids. Growing copies nothing, and freed ids are
//! reused.
//!
//! A chunk with many free slots can be packed, which frees their memory and keeps the ids. Lookups
//! reach a packed chunk through the failure of their bounds check, so the other chunks pay nothing
//! for it.

use crate::relocation::Relocation;
use std::mem::{replace, take};

/// Slots per chunk. Larger chunks leave more of the allocator's pages unused.
const CHUNK: usize = 1 << CHUNK_BITS;

/// Tests use tiny chunks, so that their random histories pack many.
const CHUNK_BITS: u32 = if cfg!(test) { 2 } else { 8 };
const NONE: u32 = u32::MAX;

enum Slot<T> {
    /// The id of the chunk's next free slot, or [`NONE`].
    Free(u32),
    Used(T),
}

/// A set of offsets within a chunk.
#[derive(Default)]
struct Offsets([u64; CHUNK.div_ceil(64)]);

impl Offsets {
    fn insert(&mut self, offset: usize) {
        self.0[offset / 64] |= 1 << (offset % 64);
    }

    fn contains(&self, offset: usize) -> bool {
        self.0[offset / 64] & (1 << (offset % 64)) != 0
    }

    /// The position of a member among the members.
    fn rank(&self, offset: usize) -> Option<usize> {
        let in_earlier_words: u32 = self.0[..offset / 64]
            .iter()
            .map(|word| word.count_ones())
            .sum();
        let in_word = (self.0[offset / 64] & ((1 << (offset % 64)) - 1)).count_ones();
        self.contains(offset)
            .then_some((in_earlier_words + in_word) as usize)
    }
}

/// The part of a chunk that ordinary lookups do not need.
struct Occupancy<T> {
    used: usize,
    /// The head of the free list. In a packed chunk it only shows that there is a free slot.
    free: u32,
    /// The slots that were in use when the chunk was packed.
    packed: Vec<Slot<T>>,
    packed_offsets: Offsets,
}

pub(crate) struct Slab<T> {
    /// Every chunk but the last is full, or empty if it is packed. None ever grows beyond the
    /// capacity it was made with.
    chunks: Vec<Vec<Slot<T>>>,
    occupancy: Vec<Occupancy<T>>,
    /// The chunks that have free slots.
    open: Vec<usize>,
    used: usize,
    vacant: usize,
}

fn chunk_of(id: u32) -> usize {
    (id >> CHUNK_BITS) as usize
}

fn offset_of(id: u32) -> usize {
    id as usize & (CHUNK - 1)
}

impl<T> Slab<T> {
    /// The size of one slot, including its tag.
    pub(crate) const SLOT_BYTES: usize = size_of::<Slot<T>>();

    pub(crate) fn new() -> Slab<T> {
        Slab {
            chunks: Vec::new(),
            occupancy: Vec::new(),
            open: Vec::new(),
            used: 0,
            vacant: 0,
        }
    }

    /// How many values there are.
    pub(crate) fn len(&self) -> usize {
        self.used
    }

    /// How many free slots take memory.
    pub(crate) fn vacant(&self) -> usize {
        self.vacant
    }

    pub(crate) fn chunk_count(&self) -> usize {
        self.chunks.len()
    }

    /// One more than the highest id ever assigned.
    pub(crate) fn slots(&self) -> u32 {
        match self.chunks.last() {
            None => 0,
            Some(last) => ((self.chunks.len() - 1) * CHUNK + last.len()) as u32,
        }
    }

    pub(crate) fn insert(&mut self, value: T) -> u32 {
        self.used += 1;
        let Some(&chunk) = self.open.last() else {
            return self.append(value);
        };
        if self.chunks[chunk].is_empty() {
            self.unpack(chunk);
        }

        let occupancy = &mut self.occupancy[chunk];
        let id = occupancy.free;
        let slot = &mut self.chunks[chunk][offset_of(id)];
        let Slot::Free(next) = *slot else {
            panic!("slot {id} is on the free list and in use")
        };
        *slot = Slot::Used(value);

        occupancy.free = next;
        occupancy.used += 1;
        self.vacant -= 1;
        if next == NONE {
            self.open.pop();
        }
        id
    }

    /// Stores a value under an id that was never used.
    fn append(&mut self, value: T) -> u32 {
        let id = self.slots();
        assert!(id < NONE - 1, "{id} values in one tree");
        if offset_of(id) == 0 {
            self.chunks.push(Vec::with_capacity(CHUNK));
            self.occupancy.push(Occupancy {
                used: 0,
                free: NONE,
                packed: Vec::new(),
                packed_offsets: Offsets::default(),
            });
        }

        self.chunks[chunk_of(id)].push(Slot::Used(value));
        self.occupancy[chunk_of(id)].used += 1;
        id
    }

    pub(crate) fn remove(&mut self, id: u32) -> T {
        let chunk = chunk_of(id);
        let next = replace(&mut self.occupancy[chunk].free, id);
        let Slot::Used(value) = replace(self.slot_mut(id), Slot::Free(next)) else {
            panic!("slot {id} is freed twice")
        };

        self.occupancy[chunk].used -= 1;
        self.used -= 1;
        self.vacant += 1;
        if next == NONE {
            self.open.push(chunk);
        }
        value
    }

    #[inline]
    fn slot_mut(&mut self, id: u32) -> &mut Slot<T> {
        match self.chunks[chunk_of(id)].get_mut(offset_of(id)) {
            Some(slot) => slot,
            None => Self::packed_slot_mut(&mut self.occupancy, id),
        }
    }

    pub(crate) fn try_get(&self, id: u32) -> Option<&T> {
        match self
            .chunks
            .get(chunk_of(id))?
            .get(offset_of(id))
            .or_else(|| self.packed_slot(id))?
        {
            Slot::Used(value) => Some(value),
            Slot::Free(_) => None,
        }
    }

    #[inline]
    pub(crate) fn get(&self, id: u32) -> &T {
        match self.chunks[chunk_of(id)].get(offset_of(id)) {
            Some(Slot::Used(value)) => value,
            _ => self.get_packed(id),
        }
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, id: u32) -> &mut T {
        match self.slot_mut(id) {
            Slot::Used(value) => value,
            Slot::Free(_) => panic_on_free(id),
        }
    }

    #[cold]
    #[inline(never)]
    fn get_packed(&self, id: u32) -> &T {
        self.try_get(id).unwrap_or_else(|| panic_on_free(id))
    }

    #[cold]
    fn packed_slot(&self, id: u32) -> Option<&Slot<T>> {
        let chunk = &self.occupancy[chunk_of(id)];
        Some(&chunk.packed[chunk.packed_offsets.rank(offset_of(id))?])
    }

    #[cold]
    #[inline(never)]
    fn packed_slot_mut(occupancy: &mut [Occupancy<T>], id: u32) -> &mut Slot<T> {
        let chunk = &mut occupancy[chunk_of(id)];
        let rank = chunk
            .packed_offsets
            .rank(offset_of(id))
            .unwrap_or_else(|| panic_on_free(id));
        &mut chunk.packed[rank]
    }

    /// Frees a chunk's vacant slots if they exceed an eighth of it. Returns the work, in bytes.
    pub(crate) fn pack(&mut self, chunk: usize) -> usize {
        // The length of the last chunk gives the next id.
        if chunk + 1 >= self.chunks.len() {
            return 0;
        }

        let allocated = self.chunks[chunk].len() + self.occupancy[chunk].packed.len();
        if self.occupancy[chunk].used * 8 >= allocated * 7 {
            return 0;
        }
        if self.chunks[chunk].is_empty() {
            self.unpack(chunk);
        }

        let occupancy = &mut self.occupancy[chunk];
        occupancy.packed.reserve_exact(occupancy.used);
        for (offset, slot) in take(&mut self.chunks[chunk]).into_iter().enumerate() {
            if matches!(slot, Slot::Used(_)) {
                occupancy.packed_offsets.insert(offset);
                occupancy.packed.push(slot);
            }
        }

        self.vacant -= CHUNK - occupancy.used;
        CHUNK * Self::SLOT_BYTES
    }

    /// Restores a packed chunk to its full size, and rebuilds its free list.
    #[cold]
    fn unpack(&mut self, chunk: usize) {
        let occupancy = &mut self.occupancy[chunk];
        let offsets = take(&mut occupancy.packed_offsets);
        let mut packed = take(&mut occupancy.packed).into_iter();
        self.vacant += CHUNK - packed.len();
        occupancy.free = NONE;

        let slots = (0..CHUNK).map(|offset| {
            match offsets.contains(offset).then(|| packed.next()).flatten() {
                Some(Slot::Used(value)) => Slot::Used(value),
                _ => Slot::Free(replace(
                    &mut occupancy.free,
                    (chunk * CHUNK + offset) as u32,
                )),
            }
        });
        self.chunks[chunk] = slots.collect();
    }

    /// Does nothing if there is no such chunk.
    pub(crate) fn relocate(&mut self, chunk: usize, relocation: &mut Relocation) {
        if chunk < self.chunks.len() {
            relocation.visit_vec(&mut self.chunks[chunk]);
            relocation.visit_vec(&mut self.occupancy[chunk].packed);
        }
    }
}

#[cold]
#[inline(never)]
fn panic_on_free(id: u32) -> ! {
    panic!("slot {id} is free")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freed_ids_are_used_again_before_new_ones() {
        let mut slab = Slab::new();
        let ids: Vec<u32> = (0..3000).map(|n| slab.insert(n)).collect();
        assert_eq!((slab.len(), slab.slots(), ids[2999]), (3000, 3000, 2999));
        assert_eq!((slab.remove(5), slab.remove(2000)), (5, 2000));
        assert_eq!(
            (slab.try_get(5), slab.try_get(6), slab.try_get(3000)),
            (None, Some(&6), None)
        );
        assert_eq!(
            (slab.insert(-1), slab.insert(-2), slab.insert(-3)),
            (2000, 5, 3000)
        );
        assert_eq!((*slab.get(2000), *slab.get(5), slab.len()), (-1, -2, 3001));
    }

    #[test]
    fn packing_keeps_the_ids_of_scattered_values() {
        let mut slab = Slab::new();
        for n in 0..3000 {
            slab.insert(n);
        }

        for stride in [2, 6, 600] {
            for id in (0..3000).filter(|id| id % stride != 0) {
                if slab.try_get(id).is_some() {
                    assert_eq!(slab.remove(id), id);
                }
            }
            for chunk in 0..slab.chunk_count() {
                slab.pack(chunk);
            }

            assert!(slab.vacant() <= CHUNK);
            assert!(
                (0..3000)
                    .filter_map(|id| slab.try_get(id).copied())
                    .eq((0..3000).step_by(stride as usize))
            );
        }

        while slab.len() < 3000 {
            let id = slab.insert(0);
            *slab.get_mut(id) = id;
        }
        assert_eq!((slab.slots(), slab.vacant()), (3000, 0));
        assert!((0..3000).all(|id| *slab.get(id) == id));
    }
}

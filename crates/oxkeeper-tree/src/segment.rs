//! Keeps the listings of large directories encoded, because following a ring through reused slots
//! misses the cache at each step.
//!
//! A large ring is divided into segments of consecutive siblings. The first listing encodes a
//! segment's names, and later responses share that buffer. A create or delete discards only the
//! buffer of its own segment.

pub(crate) mod table;

use crate::node::{Link, NodeId};
use crate::tree::Tree;
use oxkeeper_proto::internal::SharedBytes;
use oxkeeper_proto::jute::Writer;
use oxkeeper_types::path::utf16_length;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::Relaxed;
use table::{EncodedNames, Segment};

/// So many names are cheap to visit: a directory's first ones get no segment, and a segment that
/// shrinks to this is merged. Tests use tiny segments, so that their random histories cross many
/// boundaries.
pub(crate) const FEW_NAMES: u32 = if cfg!(test) { 1 } else { 16 };

/// Bounds the time of one [`Tree::trim_listings`].
const TRIMMED_SLOTS_MAX: u32 = 256;

fn encoded_len(name: &str) -> usize {
    size_of::<i32>() + name.len()
}

impl Tree {
    /// Limits the memory of encoded listings. Call this regularly: near the limit it discards some,
    /// to make room for the directories that are listed now. Not API.
    #[doc(hidden)]
    #[inline]
    pub fn trim_listings(&mut self, bytes_max: usize) {
        let segments = &mut self.segments;
        segments.cached_bytes_max = bytes_max;

        for _ in 0..TRIMMED_SLOTS_MAX {
            if segments.cached_bytes() <= bytes_max / 8 * 7 {
                break;
            }

            segments.trimmed = (segments.trimmed + 1) % segments.slab.slots();
            if segments.slab.try_get(segments.trimmed).is_some() {
                segments.discard_encoding(segments.trimmed);
            }
        }
    }

    /// `None` if there is no room to keep the result.
    pub(crate) fn encode_segment<'a>(&self, segment: &'a Segment) -> Option<&'a EncodedNames> {
        if self.segments.cached_bytes() + segment.bytes > self.segments.cached_bytes_max {
            return None;
        }

        Some(segment.encoded.get_or_init(|| {
            let mut bytes = Vec::with_capacity(segment.bytes);
            let mut length = 0;
            let mut id = segment.first;
            for _ in 0..segment.count {
                let node = self.record(id);
                Writer::new(&mut bytes).string(node.content.name());
                length += utf16_length(node.content.name());
                id = node.next;
            }

            self.segments
                .cached_bytes
                .fetch_add(bytes.capacity(), Relaxed);
            EncodedNames {
                bytes: SharedBytes::new(bytes),
                utf16_length: length,
            }
        }))
    }

    /// Call this after a node has become the last of `num_children`.
    pub(crate) fn join_segment(&mut self, id: NodeId, num_children: u32) {
        let node = self.record(id);
        let bytes = encoded_len(node.content.name());
        let slot = match self.segment_of(node.prev) {
            Some(slot) if self.segments.slab.get(slot).has_room(1, bytes) => slot,
            _ if num_children <= FEW_NAMES => return,
            _ => {
                let empty = Segment {
                    first: id,
                    last: id,
                    count: 0,
                    bytes: 0,
                    generation: 0,
                    encoded: OnceLock::new(),
                };
                self.segments.slab.insert(empty)
            }
        };

        let segment = self.change_segment(slot);
        segment.last = id;
        segment.count += 1;
        segment.bytes += bytes;
        self.set_segment(id, slot);
    }

    /// Call this after a node has left the ring, while its record still names its neighbours.
    pub(crate) fn leave_segment(&mut self, id: NodeId) {
        let Some(slot) = self.segment_of(id) else {
            return;
        };

        let node = self.record(id);
        let next = node.next;
        let prev = node.prev;
        let bytes = encoded_len(node.content.name());

        let segment = self.change_segment(slot);
        segment.count -= 1;
        segment.bytes -= bytes;
        if segment.first == id {
            segment.first = next;
        }
        if segment.last == id {
            segment.last = prev;
        }

        if segment.count == 0 {
            self.segments.slab.remove(slot);
        } else if segment.count <= FEW_NAMES {
            self.merge_segment(slot);
        }
    }

    /// Moves a segment's nodes to a neighbour that has room, so that deletes do not leave many tiny
    /// segments.
    fn merge_segment(&mut self, slot: u32) {
        let Segment {
            first,
            last,
            count,
            bytes,
            ..
        } = *self.segments.slab.get(slot);
        let head = self
            .extension(self.record(first).parent)
            .expect("a parent has an extension")
            .first_child;
        let before = self.record(first).prev;
        let after = self.record(last).next;
        let with_room = |id| {
            self.segment_of(id)
                .filter(|slot| self.segments.slab.get(*slot).has_room(count, bytes))
        };

        // No segment spans the end of the ring.
        let target = if first != head
            && let Some(target) = with_room(before)
        {
            self.change_segment(target).last = last;
            target
        } else if after != head
            && let Some(target) = with_room(after)
        {
            self.change_segment(target).first = first;
            target
        } else {
            return;
        };

        let merged = self.segments.slab.get_mut(target);
        merged.count += count;
        merged.bytes += bytes;
        self.segments.slab.remove(slot);

        let mut id = first;
        for _ in 0..count {
            self.set_segment(id, target);
            id = self.record(id).next;
        }
    }

    /// Returns a segment for modification, after discarding its buffer and hiding it from older
    /// views.
    fn change_segment(&mut self, slot: u32) -> &mut Segment {
        let segment = self.segments.discard_encoding(slot);
        segment.generation = self.generation;
        segment
    }

    fn segment_of(&self, id: NodeId) -> Option<u32> {
        self.record(id).segment(self.extension(id))
    }

    /// Views need no copy of the old value, because they check the segment's generation.
    fn set_segment(&mut self, id: NodeId, slot: u32) {
        let node = self.nodes.get_mut(id.0);
        match node.link.extension() {
            Some(extension) => self.extensions.get_mut(extension).link = Link::to_segment(slot),
            None => node.link = Link::to_segment(slot),
        }
    }
}

//! A tree's segments, and the memory that their encoded names take.

use crate::node::NodeId;
use crate::slab::Slab;
use oxkeeper_proto::internal::SharedBytes;
use std::sync::OnceLock;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// Applies until the first [`Tree::trim_listings`].
const DEFAULT_CACHE_BYTES: usize = 4 << 20;

/// The names of consecutive siblings.
#[derive(Debug)]
#[non_exhaustive]
pub struct EncodedNames {
    /// Jute strings, without a count.
    pub bytes: SharedBytes,
    /// Their total length as Java counts it.
    pub utf16_length: usize,
}

pub(crate) struct Segment {
    pub first: NodeId,
    pub last: NodeId,
    pub count: u32,
    /// The sum of [`encoded_len`].
    pub(super) bytes: usize,
    /// The tree's generation at the last change. Older views cannot use the segment.
    pub generation: u64,
    /// Readers fill it through `&Tree`. No response depends on whether they have.
    pub encoded: OnceLock<EncodedNames>,
}

impl Segment {
    pub(super) fn has_room(&self, count: u32, bytes: usize) -> bool {
        self.count + count <= NAMES_MAX && self.bytes + bytes <= BYTES_MAX
    }
}

pub(crate) struct Segments {
    pub slab: Slab<Segment>,
    pub(super) cached_bytes: AtomicUsize,
    pub(super) cached_bytes_max: usize,
    /// The slot that was trimmed last.
    pub(super) trimmed: u32,
}

impl Segments {
    pub(crate) fn new() -> Segments {
        Segments {
            slab: Slab::new(),
            cached_bytes: AtomicUsize::new(0),
            cached_bytes_max: DEFAULT_CACHE_BYTES,
            trimmed: 0,
        }
    }

    pub(crate) fn cached_bytes(&self) -> usize {
        self.cached_bytes.load(Relaxed)
    }

    pub(super) fn discard_encoding(&mut self, slot: u32) -> &mut Segment {
        let segment = self.slab.get_mut(slot);
        if let Some(encoded) = segment.encoded.take() {
            *self.cached_bytes.get_mut() -= encoded.bytes.capacity();
        }
        segment
    }
}

const NAMES_MAX: u32 = if cfg!(test) { 3 } else { 256 };

const BYTES_MAX: usize = 64 << 10;

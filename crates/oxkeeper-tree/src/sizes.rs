//! Estimates of what allocations take.

use oxkeeper_types::Acl;

/// A pre-image and its entries in the image's table and queue.
pub(crate) const PRE_IMAGE_BYTES: usize = 128;

/// The block that mimalloc or jemalloc uses for `bytes`: four sizes for each power of two.
pub(crate) fn block_bytes(bytes: usize) -> usize {
    bytes.next_multiple_of((bytes.next_power_of_two() / 8).clamp(16, 64 << 10))
}

pub(crate) fn acl_bytes(acl: &[Acl]) -> usize {
    const CACHE_ENTRY_BYTES: usize = 96;
    let texts = acl
        .iter()
        .map(|entry| block_bytes(entry.id.scheme.len()) + block_bytes(entry.id.id.len()));
    CACHE_ENTRY_BYTES + block_bytes(size_of_val(acl)) + texts.sum::<usize>()
}

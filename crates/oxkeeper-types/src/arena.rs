//! Copies small buffers into shared chunks, which saves an allocation and a cross-thread free for
//! each.

use bytes::{Bytes, BytesMut};

const CHUNK_BYTES: usize = 32 << 10;

/// Larger copies get their own allocation, so at most an eighth of a chunk stays unused.
const SHARED_BYTES_MAX: usize = CHUNK_BYTES / 8;

/// A chunk lives until its last copy is dropped, so copies should be dropped in roughly the order
/// they were made.
#[derive(Debug, Default)]
pub struct Arena {
    unused: BytesMut,
}

impl Arena {
    pub fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > SHARED_BYTES_MAX {
            return Bytes::copy_from_slice(bytes);
        }

        if !self.unused.try_reclaim(bytes.len()) {
            self.unused = BytesMut::with_capacity(CHUNK_BYTES);
        }
        self.unused.extend_from_slice(bytes);
        self.unused.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_copies_leave_earlier_ones_intact() {
        let mut arena = Arena::default();
        let lengths = (0..2 * SHARED_BYTES_MAX).step_by(7);
        let copies: Vec<_> = lengths
            .clone()
            .map(|length| arena.copy(&vec![length as u8; length]))
            .collect();
        lengths
            .zip(copies)
            .for_each(|(length, copy)| assert_eq!(copy, vec![length as u8; length]));
    }

    #[test]
    fn only_small_copies_share_a_chunk() {
        let mut arena = Arena::default();
        let first = arena.copy(b"a");
        let large = arena.copy(&[0; SHARED_BYTES_MAX + 1]);
        let second = arena.copy(b"b");
        assert_eq!(first.as_ptr_range().end, second.as_ptr());
        assert!(large.is_unique());
    }
}

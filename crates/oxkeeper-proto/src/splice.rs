//! Lets encoded output refer to large buffers instead of copying them.

use std::sync::Arc;

/// A buffer that the tree and any number of responses hold together.
pub type SharedBytes = Arc<Vec<u8>>;

/// The shared buffers that belong between the bytes of one output buffer. Frame lengths in that
/// buffer include them.
#[derive(Debug, Default)]
pub struct Splices {
    /// Each with the number of the output buffer's bytes that precede it, in ascending order.
    buffers: Vec<(usize, SharedBytes)>,
    bytes: usize,
}

impl Splices {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.buffers.is_empty()
    }

    /// The total length of the shared buffers.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a buffer at the end of the output, whose own length is `offset`.
    pub fn push(&mut self, offset: usize, buffer: SharedBytes) {
        debug_assert!(self.buffers.last().is_none_or(|(last, _)| *last <= offset));
        self.bytes += buffer.len();
        self.buffers.push((offset, buffer));
    }

    /// Marks the place of a frame that is not built yet, with an empty buffer.
    pub fn push_gap(&mut self, offset: usize) {
        self.push(offset, SharedBytes::default());
    }

    #[inline]
    pub fn has_gaps(&self) -> bool {
        self.buffers.iter().any(|(_, buffer)| buffer.is_empty())
    }

    /// Adds the buffers of other output, which is appended to this one at `offset`.
    #[inline]
    pub fn append(&mut self, offset: usize, other: Splices) {
        other
            .into_iter()
            .for_each(|(at, buffer)| self.push(offset + at, buffer));
    }

    /// The buffers of the frames from `frame_start` on, last first. One at exactly that offset ends
    /// the previous frame.
    pub fn since(&self, frame_start: usize) -> impl Iterator<Item = &SharedBytes> {
        self.buffers
            .iter()
            .rev()
            .take_while(move |(offset, _)| *offset > frame_start)
            .map(|(_, buffer)| buffer)
    }

    /// Drops the buffers of the frames from `frame_start` on.
    pub fn truncate(&mut self, frame_start: usize) {
        while let Some((_, buffer)) = self.buffers.pop_if(|(offset, _)| *offset > frame_start) {
            self.bytes -= buffer.len();
        }
    }
}

impl IntoIterator for Splices {
    type Item = (usize, SharedBytes);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.buffers.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncating_keeps_a_buffer_that_ends_the_previous_frame() {
        let mut splices = Splices::default();
        splices.push(24, Arc::new(vec![1; 3]));
        splices.push(48, Arc::new(vec![2; 5]));
        assert_eq!((splices.bytes(), splices.since(24).count()), (8, 1));

        splices.truncate(24);
        assert_eq!(splices.bytes(), 3);
        assert_eq!(Vec::from_iter(splices), [(24, Arc::new(vec![1; 3]))]);
    }
}

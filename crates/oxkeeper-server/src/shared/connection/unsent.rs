//! The output that a socket has not accepted yet: a queue of private and shared buffers.

use crate::shared::held_buffers::{HeldBuffers, Hold};
use crate::util::io_slices::prefix;
use oxkeeper_machine::sync::Arc;
use oxkeeper_proto::internal::{SharedBytes, Splices};
use oxkeeper_types::ConnId;
use std::collections::VecDeque;
use std::io::IoSlice;

/// Private output up to this size is copied and coalesced. Larger buffers are kept as they are.
pub(super) const COPIED_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
enum Part {
    Private(Vec<u8>),
    /// It gets its hold only if it outlasts a turn, which most do not.
    Shared(SharedBytes, Option<Hold>),
}

impl Part {
    fn bytes(&self) -> &[u8] {
        match self {
            Part::Private(bytes) => bytes,
            Part::Shared(bytes, _) => bytes,
        }
    }
}

/// The memory that unsent output keeps allocated, in bytes. A buffer is kept whole until its last
/// byte is sent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UnsentMemory {
    pub private: usize,
    /// The shared buffers that were not counted before.
    pub newly_shared: usize,
}

#[derive(Debug, Default)]
pub(super) struct Unsent {
    parts: VecDeque<Part>,
    /// How much of the first part is sent.
    offset: usize,
    len: usize,
    /// The capacity of the private parts.
    private_bytes: usize,
    /// The number of shared parts that were added since the last count.
    uncounted: usize,
}

impl Unsent {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn private_bytes(&self) -> usize {
        self.private_bytes
    }

    pub(crate) fn push(&mut self, bytes: Vec<u8>) {
        self.len += bytes.len();
        match self.parts.back_mut() {
            Some(Part::Private(last)) if last.len() + bytes.len() <= COPIED_BYTES_MAX => {
                self.private_bytes -= last.capacity();
                // Doubling beyond the maximum would waste up to half of the buffers.
                let len = last.len() + bytes.len();
                if len > last.capacity() {
                    last.reserve_exact(len.next_power_of_two() - last.len());
                }
                last.extend_from_slice(&bytes);
                self.private_bytes += last.capacity();
            }
            _ if bytes.is_empty() => {}
            _ => {
                self.private_bytes += bytes.capacity();
                self.parts.push_back(Part::Private(bytes));
            }
        }
    }

    pub(crate) fn push_spliced(&mut self, bytes: &[u8], splices: Splices) {
        let mut start = 0;
        for (offset, buffer) in splices {
            self.push(bytes[start..offset].to_vec());
            self.push_shared(buffer, None);
            start = offset;
        }
        self.push(bytes[start..].to_vec());
    }

    pub(crate) fn push_shared(&mut self, buffer: SharedBytes, hold: Option<Hold>) {
        self.len += buffer.len();
        self.uncounted += usize::from(hold.is_none());
        self.parts.push_back(Part::Shared(buffer, hold));
    }

    /// Nothing of `later` may have been sent.
    pub(crate) fn append(&mut self, later: Unsent) {
        for part in later.parts {
            match part {
                Part::Private(bytes) => self.push(bytes),
                Part::Shared(buffer, hold) => self.push_shared(buffer, hold),
            }
        }
    }

    /// The first `bytes_max` bytes.
    pub(crate) fn front(&self, bytes_max: usize) -> Vec<IoSlice<'_>> {
        let mut parts = self.parts.iter().map(Part::bytes);
        let first = parts.next().map(|bytes| &bytes[self.offset..]);

        prefix(first.into_iter().chain(parts), bytes_max)
    }

    /// Removes bytes that the socket has accepted.
    pub(crate) fn advance(&mut self, sent: usize) {
        self.len -= sent;
        if self.is_empty() {
            *self = Unsent::default();
            return;
        }

        self.offset += sent;
        while self.offset >= self.parts[0].bytes().len() {
            self.offset -= self.parts[0].bytes().len();
            if let Some(Part::Private(bytes)) = self.parts.pop_front() {
                self.private_bytes -= bytes.capacity();
            }
        }
    }

    /// Enters the shared buffers in `held`, and measures the queue.
    pub(crate) fn count(&mut self, held: &Arc<HeldBuffers>, conn: ConnId) -> UnsentMemory {
        let shared = self.parts.iter_mut().rev().filter_map(|part| match part {
            Part::Shared(bytes, hold @ None) => Some((bytes, hold)),
            _ => None,
        });

        let mut newly_shared = 0;
        for (bytes, hold) in shared.take(std::mem::take(&mut self.uncounted)) {
            *hold = Some(held.hold(bytes, conn));
            newly_shared += bytes.capacity();
        }

        UnsentMemory {
            private: self.private_bytes + self.parts.capacity() * size_of::<Part>(),
            newly_shared,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::memory::{Account, Ledger};

    #[test]
    fn partial_writes_of_any_size_keep_the_order_and_release_the_buffers() {
        const EXPECTED: &[u8] = b"abcXYZXYZdeXYZf";
        let ledger = Arc::new(Ledger::default());
        let held = Arc::new(HeldBuffers::new(ledger.clone()));
        let value = SharedBytes::new(b"XYZ".to_vec());

        for step in 1..=EXPECTED.len() {
            let mut splices = Splices::default();
            for offset in [2, 2, 4] {
                splices.push(offset, value.clone());
            }

            let mut unsent = Unsent::default();
            unsent.push(b"a".to_vec());
            unsent.push_spliced(b"bcde", splices);
            unsent.push(b"f".to_vec());
            assert_eq!(
                (
                    unsent.count(&held, ConnId(1)).newly_shared,
                    ledger.balance(Account::Buffers)
                ),
                (9, 0)
            );

            for expected in EXPECTED.chunks(step) {
                assert_eq!(
                    Vec::from_iter(unsent.front(step).iter().flat_map(|slice| slice.to_vec())),
                    expected
                );
                unsent.advance(expected.len());
            }
            assert_eq!(
                (
                    unsent.len(),
                    ledger.balance(Account::Buffers),
                    SharedBytes::strong_count(&value)
                ),
                (0, 0, 1)
            );
        }
    }
}

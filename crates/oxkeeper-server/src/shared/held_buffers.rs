//! Counts the shared buffers that unsent responses hold, each once.
//!
//! A buffer counts even while the tree still has it. A write can then replace it at any time, without exceeding the limit
//! and without disconnecting its readers.

use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_proto::splice::SharedBytes;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(crate) struct HeldBuffers {
    /// The number of holds, by the buffer's address.
    holds: Mutex<BTreeMap<usize, usize>>,
    bytes: AtomicUsize,
}

/// Keeps a buffer counted until it is dropped.
#[derive(Debug)]
pub(crate) struct Hold {
    buffer: SharedBytes,
    all: Arc<HeldBuffers>,
}

fn address(buffer: &SharedBytes) -> usize {
    SharedBytes::as_ptr(buffer).addr()
}

impl HeldBuffers {
    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// What holding these buffers would add at most.
    pub fn cost<'a>(&self, buffers: impl Iterator<Item = &'a SharedBytes>) -> usize {
        let holds = lock(&self.holds);
        buffers.filter(|buffer| !holds.contains_key(&address(buffer))).map(|buffer| buffer.capacity()).sum()
    }

    pub fn hold(self: &Arc<Self>, buffer: &SharedBytes) -> Hold {
        let mut holds = lock(&self.holds);
        let count = holds.entry(address(buffer)).or_default();
        *count += 1;
        if *count == 1 {
            self.bytes.fetch_add(buffer.capacity(), Relaxed);
        }

        Hold { buffer: buffer.clone(), all: self.clone() }
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut holds = lock(&self.all.holds);
        let count = holds.get_mut(&address(&self.buffer)).expect("each hold is counted");
        *count -= 1;
        if *count == 0 {
            holds.remove(&address(&self.buffer));
            self.all.bytes.fetch_sub(self.buffer.capacity(), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_buffer_counts_once_until_its_last_hold_ends() {
        let all = Arc::new(HeldBuffers::default());
        let value = SharedBytes::new(vec![0; 100]);
        let other = SharedBytes::new(vec![0; 7]);
        let first = all.hold(&value);
        let second = all.hold(&value);
        assert_eq!((all.bytes(), all.cost([&value, &other].into_iter())), (100, 7));

        drop((value, first));
        assert_eq!(all.bytes(), 100);

        drop(second);
        assert_eq!(all.bytes(), 0);
    }
}

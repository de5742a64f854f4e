//! Orders the waiting writes in favour of connections that have written little (start-time fair
//! queueing, Goyal, Vin and Cheng 1996).
//!
//! Time is virtual: it counts the bytes that each waiting connection has been due. A write starts
//! where its connection's last one finished, so a connection that has written little goes first,
//! whatever the size of its write. Its debt is limited to one average write.
//!
//! ZooKeeper serves requests in their order of arrival. Two rules keep a client from waiting much
//! longer here:
//!
//! - The oldest write proceeds once its own size in bytes has overtaken it. No write therefore waits
//!   for more than two *rounds*, or twice the bytes in the queue, and one other write.
//! - The pipelines together are due as much as the single writers together. A batch would otherwise
//!   need a round for each of its writes.

use std::collections::BTreeMap;

/// A new or idle connection starts this part of an average write before the present. Without any
/// credit it would wait for a crowd that moves in step, and with more the others would wait longer.
const CREDIT_DIVISOR: u64 = 4;

/// A write's place: its virtual start, and its order of arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Key {
    start: u64,
    number: u64,
    bytes: usize,
    /// More requests of its connection wait behind it.
    is_pipeline: bool,
}

#[derive(Debug)]
pub(super) struct FairQueue<T> {
    waiting: BTreeMap<Key, T>,
    by_arrival: BTreeMap<u64, Key>,
    /// The sum of the sizes in `waiting`.
    bytes: usize,
    pipelines: usize,
    /// The bytes that have overtaken the oldest write, less those that have proceeded for their age.
    overtaking: usize,
    now: u64,
    arrivals: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> FairQueue<T> {
        FairQueue {
            waiting: BTreeMap::new(),
            by_arrival: BTreeMap::new(),
            bytes: 0,
            pipelines: 0,
            overtaking: 0,
            now: 0,
            arrivals: 0,
        }
    }
}

impl<T> FairQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        self.waiting.contains_key(&key)
    }

    /// The mean size of what is waiting.
    pub(super) fn average(&self) -> usize {
        self.bytes / self.len().max(1)
    }

    /// Where a write that has just been taken ends. The debt is limited here too, or a connection would
    /// still owe for one large write after many idle rounds.
    pub(super) fn finish(&self, key: Key) -> u64 {
        let shares = if key.is_pipeline {
            (self.len() - self.pipelines) / (self.pipelines + 1)
        } else {
            1
        };

        let charge = key.bytes.div_ceil(shares.max(1));
        (key.start + charge as u64).min(self.now + self.average() as u64)
    }

    /// `last_finish` is that of the connection's last write from this queue.
    pub(super) fn push(
        &mut self,
        last_finish: u64,
        bytes: usize,
        is_pipeline: bool,
        owner: T,
    ) -> Key {
        self.bytes += bytes;
        self.pipelines += usize::from(is_pipeline);
        self.arrivals += 1;

        let average = (self.bytes / (self.len() + 1)) as u64;
        let earliest = self.now.saturating_sub(average / CREDIT_DIVISOR);
        let key = Key {
            start: last_finish.clamp(earliest, self.now + average),
            number: self.arrivals,
            bytes,
            is_pipeline,
        };
        self.waiting.insert(key, owner);
        self.by_arrival.insert(key.number, key);
        key
    }

    /// Takes the next write's size and owner.
    pub(super) fn pop(&mut self) -> Option<(usize, T)> {
        let (_, &oldest) = self.by_arrival.first_key_value()?;
        let (&earliest, _) = self.waiting.first_key_value()?;

        let next = if self.overtaking >= oldest.bytes {
            self.overtaking -= oldest.bytes;
            oldest
        } else {
            self.now = self.now.max(earliest.start);
            if earliest != oldest {
                self.overtaking += earliest.bytes;
            }
            earliest
        };
        self.remove(next).map(|owner| (next.bytes, owner))
    }

    /// Returns `None` if the write has been taken already.
    pub(super) fn remove(&mut self, key: Key) -> Option<T> {
        let owner = self.waiting.remove(&key)?;
        self.by_arrival.remove(&key.number);
        self.bytes -= key.bytes;
        self.pipelines -= usize::from(key.is_pipeline);

        if self.waiting.is_empty() {
            self.overtaking = 0;
        }
        Some(owner)
    }
}

#[cfg(test)]
mod tests;

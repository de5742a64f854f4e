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
//!   for more than two *rounds*, or twice the bytes in the queue, and one other grant.
//! - A *batch* is a backlog that is several times the usual one in the queue. It is due that many
//!   shares, or each of its writes would need a round. All batches together get at most half.

use std::collections::BTreeMap;

/// A new or idle connection starts this part of an average write before the present. Without any
/// credit it would wait for a crowd that moves in step, and with more the others would wait longer.
const CREDIT_DIVISOR: u64 = 4;

/// A write's place: its virtual start, and its order of arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Key {
    start: u64,
    number: u64,
    pub bytes: usize,
    /// The logarithm of its connection's backlog. A few huge ones would dominate a plain mean.
    depth: usize,
    is_batch: bool,
}

#[derive(Debug)]
pub(super) struct FairQueue<T> {
    waiting: BTreeMap<Key, T>,
    by_arrival: BTreeMap<u64, Key>,
    /// The sum of the sizes in `waiting`.
    bytes: usize,
    depths: usize,
    batches: usize,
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
            depths: 0,
            batches: 0,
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
    pub(super) fn finish(&self, key: Key, extension: usize) -> u64 {
        let charge = (key.bytes + extension).div_ceil(self.shares_of(key));
        (key.start + charge as u64).min(self.now + self.average() as u64)
    }

    fn shares_of(&self, key: Key) -> usize {
        if !key.is_batch {
            return 1;
        }

        let usual_depth = self.depths / self.len().max(1);
        let by_backlog = 1 << key.depth.saturating_sub(usual_depth);
        let of_half = (self.len() - self.batches) / (self.batches + 1);
        of_half.clamp(1, by_backlog)
    }

    /// `last_finish` is that of the connection's last write from this queue, and `following` what
    /// waits behind this one.
    pub(super) fn push(
        &mut self,
        last_finish: u64,
        bytes: usize,
        following: usize,
        owner: T,
    ) -> Key {
        let depth = (bytes + following).max(1).ilog2() as usize;
        let is_batch = following > 0 && depth * self.len() > self.depths + self.len();

        self.bytes += bytes;
        self.depths += depth;
        self.batches += usize::from(is_batch);
        self.arrivals += 1;

        let average = (self.bytes / (self.len() + 1)) as u64;
        let earliest = self.now.saturating_sub(average / CREDIT_DIVISOR);
        let key = Key {
            start: last_finish.clamp(earliest, self.now + average),
            number: self.arrivals,
            bytes,
            depth,
            is_batch,
        };
        self.waiting.insert(key, owner);
        self.by_arrival.insert(key.number, key);
        key
    }

    pub(super) fn pop(&mut self) -> Option<(Key, T)> {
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
        self.remove(next).map(|owner| (next, owner))
    }

    /// How much of the remaining `room` a write that has just been taken gets for those behind it. A
    /// slow disk frees room rarely, and a batch could not join again before the others have taken it.
    pub(super) fn extend(&mut self, key: Key, room: usize) -> usize {
        let due = (self.shares_of(key) - 1) * self.average();
        let extension = due.min(room / 2);
        if extension < key.bytes {
            return 0;
        }

        self.overtaking += extension;
        extension
    }

    /// Returns `None` if the write has been taken already.
    pub(super) fn remove(&mut self, key: Key) -> Option<T> {
        let owner = self.waiting.remove(&key)?;
        self.by_arrival.remove(&key.number);
        self.bytes -= key.bytes;
        self.depths -= key.depth;
        self.batches -= usize::from(key.is_batch);

        if self.waiting.is_empty() {
            self.overtaking = 0;
        }
        Some(owner)
    }
}

#[cfg(test)]
mod tests;

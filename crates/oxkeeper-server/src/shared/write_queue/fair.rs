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
//!   shares, or each of its writes would need a round. Beyond one each, all batches together have
//!   at most as many as the other writes.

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
    pub is_batch: bool,
}

/// What a connection owes for its last write.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Debt {
    start: u64,
    bytes: usize,
    finish: u64,
}

impl Debt {
    /// A batch's first write often arrives alone. It must not cost the rest a whole round.
    fn finish_with(self, shares: usize) -> u64 {
        let charge = self.bytes.div_ceil(shares);
        self.finish.min(self.start + charge as u64)
    }
}

#[derive(Debug)]
pub(super) struct FairQueue<T> {
    waiting: BTreeMap<Key, T>,
    by_arrival: BTreeMap<u64, Key>,
    /// The sum of the sizes in `waiting`.
    bytes: usize,
    depths: usize,
    /// By their arrival.
    batches: BTreeMap<u64, Key>,
    /// The bytes of other writes that may still precede the next batch, apart from those that proceed
    /// for their age. Its start alone would not bring its turn, because idle connections advance no time.
    before_batch: usize,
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
            batches: BTreeMap::new(),
            before_batch: 0,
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

    /// For a write that has just been taken. The debt is limited here too, or a connection would still
    /// owe for one large write after many idle rounds.
    pub(super) fn debt(&self, key: Key, extension: usize) -> Debt {
        let bytes = key.bytes + extension;
        let charge = bytes.div_ceil(self.shares_of(key));
        Debt {
            start: key.start,
            bytes,
            finish: (key.start + charge as u64).min(self.now + self.average() as u64),
        }
    }

    /// How many of the waiting writes belong to no batch.
    fn others(&self) -> usize {
        self.len() - self.batches.len()
    }

    fn shares_of(&self, key: Key) -> usize {
        if !key.is_batch {
            return 1;
        }

        let usual_depth = self.depths / self.len().max(1);
        let by_backlog = 1 << key.depth.saturating_sub(usual_depth);
        let of_half = self.others() / (self.batches.len() + 1);
        of_half.clamp(1, by_backlog)
    }

    /// `debt` is that of the connection's last write from this queue, and `following` what waits
    /// behind this one.
    pub(super) fn push(&mut self, debt: Debt, bytes: usize, following: usize, owner: T) -> Key {
        self.arrivals += 1;
        let key = self.key_for(self.arrivals, debt, bytes, following);
        self.insert(key, owner);
        key
    }

    /// Places a waiting write again, because more has arrived behind it. It keeps its age.
    pub(super) fn deepen(&mut self, old: Key, debt: Debt, following: usize) -> Key {
        let Some(owner) = self.remove(old) else {
            return old;
        };

        let mut key = self.key_for(old.number, debt, old.bytes, following);
        key.start = key.start.min(old.start);
        self.insert(key, owner);
        key
    }

    fn key_for(&self, number: u64, debt: Debt, bytes: usize, following: usize) -> Key {
        let depth = (bytes + following).max(1).ilog2() as usize;
        let mut key = Key {
            start: 0,
            number,
            bytes,
            depth,
            is_batch: following > 0 && depth * self.len() > self.depths + self.len(),
        };

        let last_finish = debt.finish_with(self.shares_of(key));
        let average = ((self.bytes + bytes) / (self.len() + 1)) as u64;
        let earliest = self.now.saturating_sub(average / CREDIT_DIVISOR);
        key.start = last_finish.clamp(earliest, self.now + average);
        key
    }

    fn insert(&mut self, key: Key, owner: T) {
        self.bytes += key.bytes;
        self.depths += key.depth;
        if key.is_batch {
            self.batches.insert(key.number, key);
        }
        self.waiting.insert(key, owner);
        self.by_arrival.insert(key.number, key);
    }

    /// Takes the next write. Also returns how much of `room` it gets for the writes behind it.
    pub(super) fn pop(&mut self, room: usize) -> Option<(Key, usize, T)> {
        let (_, &oldest) = self.by_arrival.first_key_value()?;
        let (&earliest, _) = self.waiting.first_key_value()?;

        // An extension here would overtake further writes that are due.
        if self.overtaking >= oldest.bytes {
            self.overtaking -= oldest.bytes;
            let owner = self.remove(oldest)?;
            if oldest.is_batch {
                self.charge_batch(oldest, 0);
            }
            return Some((oldest, 0, owner));
        }

        self.now = self.now.max(earliest.start);
        let due_batch = self
            .batches
            .values()
            .next()
            .filter(|_| self.before_batch == 0);
        let next = due_batch.copied().unwrap_or(earliest);
        if next != oldest {
            self.overtaking += next.bytes;
        }

        let owner = self.remove(next)?;
        let extension = self.due_extension(next, room.saturating_sub(next.bytes));
        self.overtaking += extension;

        if next.is_batch {
            self.charge_batch(next, extension);
        } else {
            self.before_batch = self.before_batch.saturating_sub(next.bytes);
        }
        Some((next, extension, owner))
    }

    /// For a batch that has just been taken: adds what the other writes are due in return.
    fn charge_batch(&mut self, key: Key, extension: usize) {
        let all_shares = self.shares_of(key) * (self.batches.len() + 1);
        let due = ((key.bytes + extension) * self.others()).div_ceil(all_shares);
        self.before_batch = (self.before_batch + due).min(self.bytes);
    }

    /// A slow disk frees room rarely, and a batch could not join again before the others have taken it.
    fn due_extension(&self, key: Key, room: usize) -> usize {
        let due = (self.shares_of(key) - 1) * self.average();
        let extension = due.min(room / 2);
        if extension < key.bytes { 0 } else { extension }
    }

    /// Returns `None` if the write has been taken already.
    pub(super) fn remove(&mut self, key: Key) -> Option<T> {
        let owner = self.waiting.remove(&key)?;
        self.by_arrival.remove(&key.number);
        self.bytes -= key.bytes;
        self.depths -= key.depth;
        self.batches.remove(&key.number);

        if self.waiting.is_empty() {
            self.overtaking = 0;
        }
        Some(owner)
    }
}

#[cfg(test)]
mod tests;

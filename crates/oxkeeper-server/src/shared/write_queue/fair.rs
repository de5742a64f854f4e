//! Orders the waiting writes in favour of connections that have written little (start-time fair
//! queueing, Goyal, Vin and Cheng 1996).
//!
//! Time is virtual: it counts the bytes that each waiting connection has been due. A write starts
//! where its connection's last one finished, so a connection that has written little goes first,
//! whatever the size of its write.
//!
//! A connection's debt is limited to one average write. A write therefore usually waits for less than
//! three *rounds*, or three times the bytes in the queue. The price is that large writers get more
//! bytes than the others.

use std::collections::BTreeMap;

/// A new or idle connection starts this part of an average write before the present. Without any
/// credit it would wait for a crowd that moves in step, and with more the others would wait longer.
const CREDIT_DIVISOR: u64 = 4;

/// A write's place: its virtual start, and its order of arrival.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Key {
    pub start: u64,
    number: u64,
    /// It is its connection's first in the queue.
    is_first: bool,
}

#[derive(Debug)]
pub(super) struct FairQueue<T> {
    waiting: BTreeMap<Key, (usize, T)>,
    /// The sum of the sizes in `waiting`.
    bytes: usize,
    now: u64,
    arrivals: u64,
}

impl<T> Default for FairQueue<T> {
    fn default() -> FairQueue<T> {
        FairQueue {
            waiting: BTreeMap::new(),
            bytes: 0,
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
    pub(super) fn finish(&self, key: Key, bytes: usize) -> u64 {
        (key.start + bytes as u64).min(self.now + self.average() as u64)
    }

    /// `last_finish` is that of the connection's last write from this queue, or 0.
    pub(super) fn push(&mut self, last_finish: u64, bytes: usize, owner: T) -> Key {
        self.bytes += bytes;
        self.arrivals += 1;

        let average = (self.bytes / (self.len() + 1)) as u64;
        let earliest = self.now.saturating_sub(average / CREDIT_DIVISOR);
        let key = Key {
            start: last_finish.clamp(earliest, self.now + average),
            number: self.arrivals,
            is_first: last_finish == 0,
        };
        self.waiting.insert(key, (bytes, owner));
        key
    }

    /// Takes the next write's size and owner.
    pub(super) fn pop(&mut self) -> Option<(usize, T)> {
        let count = self.len();
        let (key, (bytes, owner)) = self.waiting.pop_first()?;
        self.bytes -= bytes;

        // Time must pass while only new connections are served, which all start at once. If it passed
        // for the others too, it would outrun them: a large write is not charged in full, and `count`
        // omits the writers that wait for their commits.
        if key.is_first {
            self.now += bytes.div_ceil(count) as u64;
        }
        self.now = self.now.max(key.start);
        Some((bytes, owner))
    }

    /// Returns false if the write has been taken already.
    pub(super) fn remove(&mut self, key: Key) -> bool {
        let removed = self.waiting.remove(&key);
        removed.inspect(|(bytes, _)| self.bytes -= bytes).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::internal::Rng;
    use std::collections::VecDeque;

    /// Connections that always have another write waiting.
    struct Writers {
        queue: FairQueue<usize>,
        /// By connection: the place of its waiting write, and the bytes that it has written.
        states: Vec<(Key, usize)>,
    }

    impl Writers {
        fn new(sizes: impl IntoIterator<Item = usize>) -> Writers {
            let mut writers = Writers {
                queue: FairQueue::default(),
                states: Vec::new(),
            };
            sizes.into_iter().for_each(|bytes| writers.add(bytes));
            writers
        }

        fn add(&mut self, bytes: usize) {
            let key = self.queue.push(0, bytes, self.states.len());
            self.states.push((key, 0));
        }

        /// Returns the connection that is served.
        fn serve(&mut self) -> usize {
            let (bytes, conn) = self.queue.pop().unwrap();
            let (key, written) = &mut self.states[conn];
            let finish = self.queue.finish(*key, bytes);
            *key = self.queue.push(finish, bytes, conn);
            *written += bytes;
            conn
        }

        /// How many other writes precede the connection's next.
        fn wait_of(&mut self, conn: usize) -> usize {
            (0..).take_while(|_| self.serve() != conn).count()
        }
    }

    #[test]
    fn small_writes_get_about_as_many_bytes_as_large_ones() {
        let mut writers = Writers::new([60_000; 20].into_iter().chain([1000]));
        for _ in 0..10_000 {
            writers.serve();
        }

        let [large, small] = [0, 20].map(|conn| writers.states[conn].1);
        assert!(
            small > large / 4 * 3 && large > small / 4 * 3,
            "{large} and {small}"
        );
    }

    #[test]
    fn a_quiet_connection_passes_a_crowd_and_then_waits_for_at_most_two_rounds() {
        for bytes in [100, 70_000, 1_000_000] {
            let mut writers = Writers::new([60_000; 300]);
            for _ in 0..3000 {
                writers.serve();
            }

            writers.add(bytes);
            assert_eq!(writers.wait_of(300), 0);
            assert!(
                (0..10).all(|_| writers.wait_of(300) <= 2 * 300),
                "{bytes} bytes"
            );
        }
    }

    #[test]
    fn a_quiet_connection_passes_steady_writers_of_any_sizes() {
        let crowds = [
            vec![(60_000, 300), (900_000, 1)],
            vec![(60_000, 5), (900_000, 1)],
            vec![(60_000, 50), (900_000, 50)],
            vec![(1000, 100), (30_000, 30), (900_000, 10)],
        ];

        for crowd in crowds {
            let sizes = crowd.iter().flat_map(|&(bytes, count)| vec![bytes; count]);
            let mut writers = Writers::new(sizes);
            for _ in 0..100_000 {
                writers.serve();
            }

            writers.add(1000);
            assert_eq!(writers.wait_of(writers.states.len() - 1), 0, "{crowd:?}");
        }
    }

    #[test]
    fn a_quiet_connection_passes_writers_that_are_away_while_their_writes_commit() {
        for in_flight in [1, 10, 150, 280] {
            let mut writers = Writers::new([100_000; 300]);
            let mut committing = VecDeque::new();
            for _ in 0..3000 {
                let (bytes, conn) = writers.queue.pop().unwrap();
                let finish = writers.queue.finish(writers.states[conn].0, bytes);
                committing.push_back((conn, finish));

                if committing.len() > in_flight {
                    let (conn, finish) = committing.pop_front().unwrap();
                    writers.states[conn].0 = writers.queue.push(finish, bytes, conn);
                }
            }

            writers.add(100_000);
            assert_eq!(writers.wait_of(300), 0, "{in_flight} in flight");
        }
    }

    #[test]
    fn a_connection_that_has_been_idle_for_three_rounds_passes_the_crowd_again() {
        let mut writers = Writers::new([60_000; 300]);
        writers.add(900_000);
        for _ in 0..3000 {
            writers.serve();
        }

        let key = writers.states[300].0;
        writers.queue.remove(key);
        let finish = writers.queue.finish(key, 900_000);
        for _ in 0..3 * 300 {
            writers.serve();
        }

        writers.queue.push(finish, 900_000, 300);
        assert_eq!(writers.wait_of(300), 0);
    }

    #[test]
    fn no_write_of_a_random_mixture_waits_for_more_than_five_rounds() {
        for seed in 0..200 {
            let mut r = Rng::named(seed, "writers");
            let count = 2 + r.index(60);
            let sizes = Vec::from_iter((0..count).map(|_| 300 << r.index(12)));
            let reconnecting = r.index(count);
            let round: usize = sizes.iter().sum();

            let mut queue = FairQueue::default();
            let push = |queue: &mut FairQueue<_>, finish, conn: usize| {
                let last_finish = if conn < reconnecting { 0 } else { finish };
                queue.push(last_finish, sizes[conn], conn)
            };
            let mut waiting = Vec::from_iter((0..count).map(|conn| (push(&mut queue, 0, conn), 0)));

            let mut served = 0;
            while served < 30 * round {
                let (bytes, conn) = queue.pop().unwrap();
                served += bytes;
                let finish = queue.finish(waiting[conn].0, bytes);
                waiting[conn] = (push(&mut queue, finish, conn), served);

                let oldest = waiting.iter().map(|(_, since)| *since).min().unwrap();
                assert!(served - oldest <= 5 * round, "seed {seed}");
            }
        }
    }

    #[test]
    fn clients_that_keep_reconnecting_do_not_starve_one_that_stays() {
        let mut queue = FairQueue::default();
        for _ in 0..100 {
            queue.push(0, 60_000, false);
        }
        queue.push(u64::MAX, 60_000, true);

        let is_served = (0..320).any(|_| {
            queue.push(0, 60_000, false);
            queue.pop().unwrap().1
        });
        assert!(is_served);
    }
}

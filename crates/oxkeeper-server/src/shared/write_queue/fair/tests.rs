//! Plays closed loops of writers against the queue.

use super::*;
use oxkeeper_types::internal::Rng;
use std::collections::VecDeque;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// It writes again after each commit.
    Steady,
    /// The same, on a new connection each time.
    Reconnecting,
    /// This many writes follow its next one.
    Pipeline(usize),
    /// Only the test makes it write.
    Quiet,
}

struct Writer {
    kind: Kind,
    bytes: usize,
    debt: Debt,
    written: usize,
    /// The bytes that had been served when its write arrived, and those then in the queue.
    arrival: (usize, usize),
}

#[derive(Default)]
struct Writers {
    queue: FairQueue<usize>,
    all: Vec<Writer>,
    /// Single writers return after this many further writes.
    away_for: usize,
    away: VecDeque<usize>,
    /// The room at each grant, for a batch's extension.
    room: usize,
    served: usize,
    /// The largest write or grant.
    largest: usize,
}

impl Writers {
    /// Steady writers, by their size and number.
    fn new(crowd: &[(usize, usize)]) -> Writers {
        let mut writers = Writers::default();
        for &(bytes, count) in crowd {
            for _ in 0..count {
                writers.add(Kind::Steady, bytes);
            }
        }
        writers
    }

    fn add(&mut self, kind: Kind, bytes: usize) -> usize {
        self.largest = self.largest.max(bytes);
        self.all.push(Writer {
            kind,
            bytes,
            debt: Debt::default(),
            written: 0,
            arrival: (0, 0),
        });

        let conn = self.all.len() - 1;
        self.write(conn);
        conn
    }

    /// Turns a waiting writer into a pipeline.
    fn deepen(&mut self, conn: usize, count: usize) {
        let it = &mut self.all[conn];
        it.kind = Kind::Pipeline(count);
        let (&key, _) = self
            .queue
            .waiting
            .iter()
            .find(|(_, owner)| **owner == conn)
            .unwrap();
        self.queue.deepen(key, it.debt, count * it.bytes);
    }

    fn write(&mut self, conn: usize) {
        let it = &mut self.all[conn];
        let following = match it.kind {
            Kind::Pipeline(count) => count * it.bytes,
            _ => 0,
        };
        self.queue.push(it.debt, it.bytes, following, conn);
        it.arrival = (self.served, self.queue.bytes);
    }

    /// Returns the connection that is served, and checks the bound on its wait.
    fn serve(&mut self) -> usize {
        let (key, extension, conn) = self.queue.pop(self.room).unwrap();
        let it = &mut self.all[conn];
        let (served, round) = it.arrival;
        assert!(self.served - served <= 2 * round + self.largest);

        let bytes = key.bytes + extension;
        self.largest = self.largest.max(bytes);
        self.served += bytes;
        it.written += bytes;
        if it.kind != Kind::Reconnecting {
            it.debt = self.queue.debt(key, extension);
        }

        match it.kind {
            Kind::Steady | Kind::Reconnecting => self.away.push_back(conn),
            Kind::Pipeline(_) => self.write(conn),
            Kind::Quiet => {}
        }
        if self.away.len() > self.away_for {
            let back = self.away.pop_front().unwrap();
            self.write(back);
        }
        conn
    }

    fn serve_many(&mut self, count: usize) {
        for _ in 0..count {
            self.serve();
        }
    }

    /// The bytes of the other writes that precede the connection's next.
    fn wait_of(&mut self, conn: usize) -> usize {
        let before = self.served;
        while self.serve() != conn {}
        self.served - before - self.all[conn].bytes
    }
}

#[test]
fn small_writes_get_about_as_many_bytes_as_large_ones() {
    let mut writers = Writers::new(&[(60_000, 20), (1000, 1)]);
    writers.serve_many(10_000);

    let [large, small] = [0, 20].map(|conn| writers.all[conn].written);
    assert!(
        small > large / 4 * 3 && large > small / 4 * 3,
        "{large} and {small}"
    );
}

#[test]
fn a_new_or_idle_connection_passes_steady_writers() {
    let crowds: [&[_]; _] = [
        &[(60_000, 300)],
        &[(60_000, 300), (900_000, 1)],
        &[(60_000, 5), (900_000, 1)],
        &[(60_000, 50), (900_000, 50)],
        &[(1000, 100), (30_000, 30), (900_000, 10)],
    ];

    for crowd in crowds {
        for (bytes, percent_away) in [(100, 0), (70_000, 3), (100_000, 50), (1_000_000, 90)] {
            let mut writers = Writers::new(crowd);
            writers.away_for = writers.all.len() * percent_away / 100;
            writers.serve_many(30_000);

            let quiet = writers.add(Kind::Quiet, bytes);
            for _ in 0..2 {
                let wait = writers.wait_of(quiet);
                assert!(wait <= 2 * writers.largest, "{crowd:?}, {bytes}: {wait}");
                writers.serve_many(10_000);
                writers.write(quiet);
            }
        }
    }
}

#[test]
fn a_batch_shares_the_queue_with_a_crowd_as_with_one_writer() {
    for (crowd_bytes, bytes) in [(100_000, 100_000), (60_000, 256 << 10), (400, 400)] {
        let mut writers = Writers::new(&[(crowd_bytes, 300)]);
        writers.away_for = 100;
        writers.serve_many(3000);

        let before = writers.served;
        let batch = writers.add(Kind::Pipeline(1000), bytes);
        writers.serve_many(3000);

        let percent = 100 * writers.all[batch].written / (writers.served - before);
        assert!((25..=55).contains(&percent), "{bytes}: {percent} %");

        let quiet = writers.add(Kind::Quiet, 70_000);
        assert!(writers.wait_of(quiet) <= 2 * writers.largest);
    }
}

#[test]
fn batches_of_large_writes_leave_half_to_a_crowd_of_small_ones() {
    let mut writers = Writers::new(&[(1000, 300)]);
    writers.away_for = 30;
    writers.serve_many(3000);

    let before = writers.served;
    let batches = [(); 8].map(|()| writers.add(Kind::Pipeline(1000), 100_000));
    writers.serve_many(100_000);

    let written: usize = batches.iter().map(|conn| writers.all[*conn].written).sum();
    let percent = 100 * written / (writers.served - before);
    assert!(percent <= 55, "{percent} %");
}

#[test]
fn a_batch_whose_first_writes_arrived_alone_does_not_wait_for_a_round() {
    let mut writers = Writers::new(&[(100_000, 300)]);
    writers.away_for = 30;
    writers.serve_many(3000);

    let batch = writers.add(Kind::Quiet, 100_000);
    writers.wait_of(batch);
    writers.write(batch);
    writers.deepen(batch, 160);

    for _ in 0..10 {
        let wait = writers.wait_of(batch);
        assert!(wait <= 2 * writers.largest, "{wait}");
    }
}

#[test]
fn a_much_deeper_pipeline_gets_no_more_than_its_part_of_all_backlogs() {
    for (depth, percents) in [(5, 2..=3), (30, 10..=20), (1000, 25..=55)] {
        let mut writers = Writers::default();
        for _ in 0..40 {
            writers.add(Kind::Pipeline(3), 100_000);
        }
        let deeper = writers.add(Kind::Pipeline(depth), 100_000);
        writers.serve_many(10_000);

        let percent = 100 * writers.all[deeper].written / writers.served;
        assert!(percents.contains(&percent), "{depth}: {percent} %");
    }
}

/// Each of them has been idle for long when it writes, and so has precedence.
#[test]
fn a_fleet_that_writes_in_turn_does_not_starve_a_steady_writer() {
    let mut writers = Writers::new(&[(100_000, 1500)]);
    writers.away_for = 1400;
    writers.serve_many(3000);

    let steady = writers.add(Kind::Quiet, 100_000);
    for _ in 0..20 {
        assert!(writers.wait_of(steady) <= 202 * 100_000);
        writers.write(steady);
    }
}

#[test]
fn a_fleet_that_writes_in_turn_leaves_batches_their_share() {
    for (count, room) in [(1, 0), (1, 16 << 20), (10, 0), (10, 16 << 20)] {
        let mut writers = Writers::new(&[(100_000, 1500)]);
        writers.away_for = 1400;
        writers.room = room;
        writers.serve_many(3000);

        let before = writers.served;
        let batches =
            Vec::from_iter((0..count).map(|_| writers.add(Kind::Pipeline(1000), 100_000)));
        writers.serve_many(1000);

        let written: usize = batches.iter().map(|conn| writers.all[*conn].written).sum();
        let percent = 100 * written / (writers.served - before);
        assert!((25..=55).contains(&percent), "{count}, {room}: {percent} %");
    }
}

#[test]
fn batches_that_are_due_in_turn_do_not_keep_passing_a_quiet_writer() {
    let mut writers = Writers::new(&[(20_000, 300)]);
    writers.away_for = 30;
    writers.room = 2 << 20;
    writers.serve_many(3000);
    for _ in 0..4 {
        writers.add(Kind::Pipeline(300), 20_000);
    }
    // At first, they are new connections too.
    writers.serve_many(2000);

    for pause in 37..337 {
        writers.serve_many(pause);
        let quiet = writers.add(Kind::Quiet, 100);
        assert!(writers.wait_of(quiet) <= 3 * writers.largest);
    }
}

#[test]
fn no_write_of_a_random_mixture_waits_for_more_than_two_rounds() {
    for seed in 0..200 {
        let mut r = Rng::named(seed, "writers");
        let mut writers = Writers::default();
        let count = 2 + r.index(60);
        for _ in 0..count {
            let pipeline = Kind::Pipeline(1 << r.index(8));
            let kind = *r.pick(&[Kind::Steady, Kind::Reconnecting, pipeline]);
            writers.add(kind, 300 << r.index(12));
        }
        writers.away_for = r.index(count);
        writers.room = *r.pick(&[0, 100_000, 16 << 20]);
        for _ in 0..3 {
            writers.serve_many(1000);
            let newest = writers.queue.by_arrival.values().next_back().unwrap();
            writers.deepen(writers.queue.waiting[newest], 1 << r.index(8));
        }

        // A write that starves is never served, so `serve` would not notice it.
        for key in writers.queue.by_arrival.values() {
            let (served, round) = writers.all[writers.queue.waiting[key]].arrival;
            assert!(writers.served - served <= 2 * round + writers.largest);
        }
    }
}

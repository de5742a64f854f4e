//! The drills in which a client that keeps writing must get its turns, and responses to its pings.

use super::overload::{NODE, STEP_US};
use crate::workload::Writer;
use crate::world::World;
use oxkeeper_types::internal::Rng;

/// A *round* is one write of each client that has one in flight. It exceeds the window, and fits into
/// the buffers.
const ROUND_WRITES: usize = 32;
const FLEET_WRITE_BYTES: usize = 8 << 10;
const ROUND_MS: u64 = 1000;

/// With one share of the queue, this batch would need 16 rounds.
const BATCH_WRITES: usize = 100;
const BATCH_WRITE_BYTES: usize = 1 << 10;

/// One round is in flight or waiting when a write arrives. It waits for at most two, and the writes that
/// are admitted with it may commit first.
const WRITE_ROUNDS_MAX: usize = 3;

/// A batch is due several shares, but must join the queue again after each grant.
const BATCH_ROUNDS_MAX: usize = 8;

/// These tiny writes take 8 s on the slow links, at about 110 bytes for a PROPOSAL and its COMMIT.
const TINY_WRITES: usize = 1400;
const TINY_BYTES_PER_SECOND: u64 = TINY_WRITES as u64 * 110 / 8;

/// kazoo waits this long for the response to a ping, with its default timeout.
const PING_PATIENCE_US: u64 = 3_300_000;

/// Clients that write in turn, with one round in flight.
struct Fleet {
    writers: Vec<Writer>,
    next: usize,
    /// How many writes they have begun.
    begun: usize,
}

impl World {
    /// FairShare: a client's batch, and each of its single writes in a row, completes within a few
    /// rounds of a fleet's writes. Those of a large fleet come from idle connections, and so have
    /// precedence.
    pub(super) fn drill_fair_share(&mut self, r: &mut Rng) {
        let Some(leader) = self.prepare_bulk_load() else {
            return;
        };
        let count = *r.pick(&[1, 6]) * ROUND_WRITES;
        let mut writers = self.open_established_writers(leader, count as u64 + 1);
        let Some(mut writer) = writers.pop() else {
            return;
        };
        let mut fleet = Fleet {
            writers,
            next: 0,
            begun: 0,
        };

        let bytes_per_second = (ROUND_WRITES * FLEET_WRITE_BYTES) as u64 * 1000 / ROUND_MS;
        let links = self.slow_links(leader, 0..self.options.voters, 1, bytes_per_second);

        let single = (1, FLEET_WRITE_BYTES, WRITE_ROUNDS_MAX);
        let batch = (BATCH_WRITES, BATCH_WRITE_BYTES, BATCH_ROUNDS_MAX);
        self.run_fleet_step(&mut fleet);
        for (writes, bytes, rounds_max) in [single, single, single, batch] {
            for _ in 0..writes {
                self.write_as(&mut writer, NODE, bytes);
            }

            let passed_max = fleet.begun + rounds_max * ROUND_WRITES;
            let gives_up_at = self.now + 2 * rounds_max as u64 * ROUND_MS * 1000;
            while !self.is_writer_idle(&writer) {
                if fleet.begun > passed_max || self.now > gives_up_at {
                    let text = format!(
                        "{writes} writes of {bytes} bytes need more than {rounds_max} rounds of \
                         {count} other clients"
                    );
                    return self.check.fail("FairShare", text);
                }
                if !self.run_fleet_step(&mut fleet) {
                    return;
                }
            }
        }

        self.check.count("batches beside a fleet");
        for writer in fleet.writers.iter_mut().chain([&mut writer]) {
            self.close_session_as(writer);
        }
        self.end_bulk_load(&links);
    }

    /// PingBehindBatch: while a client's batch advances on any member, its ping gets a response
    /// before kazoo would give up.
    pub(super) fn drill_ping_behind_batch(&mut self, r: &mut Rng) {
        let Some(leader) = self.prepare_bulk_load() else {
            return;
        };
        let home = r.index(self.options.voters);
        let Some(mut writer) = self.open_established_writers(home, 1).pop() else {
            return;
        };
        let links = self.slow_links(leader, 0..self.options.voters, 1, TINY_BYTES_PER_SECOND);

        for _ in 0..TINY_WRITES {
            self.write_as(&mut writer, NODE, 0);
        }
        self.ping_as(&writer);
        if !self.run_for(PING_PATIENCE_US) {
            return;
        }

        if !self.has_ping_response(&writer) {
            let text = format!("server {} leaves a ping behind a batch waiting", home + 1);
            return self.check.fail("PingBehindBatch", text);
        }
        if !self.is_writer_idle(&writer) {
            self.check.count("pings ahead of a batch");
        }

        self.close_session_as(&mut writer);
        self.end_bulk_load(&links);
    }

    /// Returns false on a violation.
    fn run_fleet_step(&mut self, fleet: &mut Fleet) -> bool {
        let is_busy = |writer: &&Writer| !self.is_writer_idle(writer);
        let mut in_flight = fleet.writers.iter().filter(is_busy).count();

        while in_flight < ROUND_WRITES.min(fleet.writers.len()) {
            fleet.next = (fleet.next + 1) % fleet.writers.len();
            let writer = &mut fleet.writers[fleet.next];
            if self.is_writer_idle(writer) {
                self.write_as(writer, NODE, FLEET_WRITE_BYTES);
                fleet.begun += 1;
                in_flight += 1;
            }
        }
        self.run_for(STEP_US)
    }
}

//! The drills in which many clients or many members compete for a server's memory and its links.
//! The rules of [`crate::check::heap`] apply throughout.

use super::overload::{BULK, NODE, QUIET, STEP_US};
use super::{read_timeout_us, sync_us};
use crate::fault::kinds::Target;
use crate::network::ConnKey;
use crate::settings::LIMITED_VALUE_BYTES_MAX;
use crate::workload::Writer;
use crate::world::{Crash, World};
use oxkeeper_types::internal::Rng;

/// Together, these writes are several times what the memory limit leaves.
const IMPATIENT_CLIENTS: u64 = 100;
const ABANDONED_BYTES: usize = 64 << 10;
const PATIENCE_STEPS: usize = 5;

/// One write of each client. If the clients are many, that exceeds the memory for buffers.
const CROWD_BYTES: usize = 800 << 10;

/// A tree of this size takes most of the budget.
const NODES: usize = 60;
const NODE_BYTES: usize = 28 << 10;

/// A server that follows a backlog this long has sent its snapshot, and some more.
const SNAPSHOT_STEPS: usize = 250;
const SNAPSHOT_BYTES_PER_SECOND: u64 = 450_000;

/// Each lagging member misses more than the leader's memory limit leaves.
const LAGGING_STEPS: usize = 100;

impl World {
    /// Clients give up on their writes one after another, while the quorum commits almost nothing.
    pub(super) fn drill_abandoned_writes(&mut self, r: &mut Rng) {
        let Some(leader) = self.prepare_bulk_load() else {
            return;
        };
        let home = if r.chance(50) {
            leader
        } else {
            (leader + 1) % self.options.voters
        };
        let mut writers = self.open_established_writers(home, IMPATIENT_CLIENTS);

        // A follower's own link may be the slow one.
        let side = usize::from(home == leader || r.chance(50));
        let links = self.slow_links(leader, 0..self.options.voters, side, 200_000);
        for step in 0..writers.len() + PATIENCE_STEPS {
            if let Some(writer) = writers.get_mut(step) {
                self.write_as(writer, NODE, ABANDONED_BYTES);
            }
            if let Some(oldest) = step.checked_sub(PATIENCE_STEPS) {
                self.give_up_as(&writers[oldest]);
            }
            if !self.run_for(STEP_US) {
                return;
            }
        }

        self.check.count("abandoned writes");
        self.end_bulk_load(&links);
    }

    /// QuietWriter: while each client of a crowd keeps one write in flight, a quiet client's write
    /// of any size completes before that client would give up.
    pub(super) fn drill_crowd(&mut self, r: &mut Rng) {
        let Some(leader) = self.prepare_bulk_load() else {
            return;
        };
        let crowd_bytes = *r.pick(&[4 << 10, 16 << 10, 32 << 10]) - 100;
        let count = CROWD_BYTES / crowd_bytes;
        let mut writers = self.open_established_writers(leader, count as u64);

        // At this rate, one write of each client takes a third of the quiet client's timeout.
        let bytes_per_second = CROWD_BYTES as u64 * 3000 / self.options.session_timeout_ms;
        let links = self.slow_links(leader, 0..self.options.voters, 1, bytes_per_second);
        let conn = self.clients[QUIET].conn;
        let quiet_at = self.now + self.options.session_timeout_ms * 500;
        while self.now < quiet_at && self.run_crowd_step(&mut writers, crowd_bytes) {}

        let quiet_bytes = *r.pick(&[100, 70_000, LIMITED_VALUE_BYTES_MAX]);
        self.submit_set(QUIET, NODE, vec![b'q'; quiet_bytes]);
        let gives_up_at = self.now + read_timeout_us(&self.options);
        while !self.clients[QUIET].is_idle()
            && self.now < gives_up_at
            && self.run_crowd_step(&mut writers, crowd_bytes)
        {}

        self.check.count("writes beside a crowd");
        if self.clients[QUIET].conn != conn || !self.clients[QUIET].is_idle() {
            let text = format!(
                "client {} gives up on a write of {quiet_bytes} bytes, while {count} others write \
                 {crowd_bytes} bytes each",
                QUIET + 1
            );
            return self.check.fail("QuietWriter", text);
        }

        for writer in &mut writers {
            self.close_session_as(writer);
        }
        self.end_bulk_load(&links);
    }

    /// Undisturbed: one client pipelines more than the equally slow followers receive in
    /// `syncLimit`. None of them is behind the quorum, so their readers stay connected.
    pub(super) fn drill_slow_quorum(&mut self) {
        const BURST_BYTES: usize = 512 << 10;
        const WRITE_BYTES: usize = 8 << 10;

        let leader = self.find(Target::Leader);
        let follower = (leader + 1) % self.options.voters;
        if !self.place_clients(follower, leader) {
            return;
        }

        let bytes_per_second = BURST_BYTES as u64 * 500_000 / sync_us(&self.options);
        let links = self.slow_links(leader, 0..self.options.voters, 1, bytes_per_second);
        let conn = self.clients[QUIET].conn;
        for _ in 0..BURST_BYTES / WRITE_BYTES {
            self.submit_set(BULK, NODE, vec![b'b'; WRITE_BYTES]);
        }
        self.wait_for_responses(BULK);

        self.check.count("readers of a slow quorum");
        if self.clients[QUIET].conn != conn {
            let text = format!(
                "server {} disconnects client {}, although it has all that is committed",
                follower + 1,
                QUIET + 1
            );
            return self.check.fail("Undisturbed", text);
        }
        self.end_bulk_load(&links);
    }

    /// SpareMember: a follower returns on a slow link and needs a snapshot of a nearly full tree.
    /// The writers keep their rate, and the snapshot does not start again.
    pub(super) fn drill_slow_snapshot(&mut self, r: &mut Rng) {
        let Some(leader) = self.prepare_bulk_load() else {
            return;
        };
        let slow = (leader + 1) % self.options.voters;
        self.hosts[slow].start_scheduled = true;
        self.crash(slow, Crash::Killed);

        let paths = Vec::from_iter((0..NODES).map(|n| format!("{NODE}/{n}")));
        for path in &paths {
            self.submit_create(BULK, path, vec![b'b'; NODE_BYTES]);
            self.wait_for_responses(BULK);
        }

        let images = self.check.counted("snapshots begun");
        self.net
            .set_bandwidth(leader, slow, SNAPSHOT_BYTES_PER_SECOND);
        self.start(slow);
        self.expect_full_rate(SNAPSHOT_STEPS, STEP_US, || r.pick(&paths).clone());

        let images = self.check.counted("snapshots begun") - images;
        if images > 1 {
            let text = format!("server {} is sent {images} snapshots in a row", slow + 1);
            return self.check.fail("SpareMember", text);
        }
        if images == 1 {
            self.check.count("writes during a slow snapshot");
        }

        self.net.restore(self.now);
        for path in &paths {
            self.submit_delete(BULK, path);
        }
        self.end_bulk_load(&[]);
    }

    /// SpareMember: all members that the quorum does not need fall behind at once.
    pub(super) fn drill_lagging_members(&mut self) {
        let Some(leader) = self.prepare_bulk_load() else {
            return;
        };
        let voters = self.options.voters;
        let spare_followers = (1..voters.div_ceil(2)).map(|n| (leader + n) % voters);
        let spare = spare_followers.chain(voters..self.hosts.len());

        let links = self.slow_links(leader, spare, 1, 100_000);

        // With six members, this memory limit admits one write at a time. That takes the slowest round
        // trip of the quorum, which is nearly five network delays on average. A step is at most 40 ms,
        // and a leader that waited for a slow member would need 290.
        let step_us = STEP_US.max(8 * self.options.network_delay_us);
        self.expect_full_rate(LAGGING_STEPS, step_us, || NODE.into());
        self.check.count("writes past many slow members");
        self.end_bulk_load(&links);
    }

    /// QuietWriter: a client of every member writes values that exceed its window, while the quorum is
    /// slow. Each write completes before its client would give up.
    pub(super) fn drill_large_writes(&mut self) {
        const ROUNDS: usize = 2;

        let Some(leader) = self.prepare_bulk_load() else {
            return;
        };
        let members = self.hosts.len();
        let writers = (0..members).flat_map(|server| self.open_established_writers(server, 1));
        let mut writers = Vec::from_iter(writers);

        // At this rate, a round takes a third of the time that a client waits.
        let patience_us = read_timeout_us(&self.options);
        let bytes_per_second = (members * LIMITED_VALUE_BYTES_MAX) as u64 * 3_000_000 / patience_us;
        let links = self.slow_links(leader, 0..self.options.voters, 1, bytes_per_second);

        for _ in 0..ROUNDS {
            for writer in &mut writers {
                self.write_as(writer, NODE, LIMITED_VALUE_BYTES_MAX);
            }

            let gives_up_at = self.now + patience_us;
            while !writers.iter().all(|writer| self.is_writer_idle(writer)) {
                if self.now > gives_up_at {
                    let text =
                        format!("a client of one of {members} members gives up on its write");
                    return self.check.fail("QuietWriter", text);
                }
                if !self.run_for(STEP_US) {
                    return;
                }
            }
        }

        self.check.count("large writes of all members");
        for writer in &mut writers {
            self.close_session_as(writer);
        }
        self.end_bulk_load(&links);
    }

    /// Offers one write in each step, and expects nine in ten to complete in time.
    fn expect_full_rate(
        &mut self,
        steps: usize,
        step_us: u64,
        mut next_path: impl FnMut() -> String,
    ) {
        /// A healthy quorum needs less than this many steps for a write.
        const IN_FLIGHT_MAX: usize = 10;

        let mut skipped = 0;
        for _ in 0..steps {
            if self.clients[BULK].in_flight() < IN_FLIGHT_MAX {
                self.submit_set(BULK, &next_path(), vec![b'b'; NODE_BYTES]);
            } else {
                skipped += 1;
            }
            if !self.run_for(step_us) {
                return;
            }
        }

        if skipped > steps / 10 {
            let text = format!(
                "client {} misses {skipped} of {steps} writes, although a quorum is healthy",
                BULK + 1
            );
            self.check.fail("SpareMember", text);
        }
    }

    pub(super) fn open_established_writers(&mut self, server: usize, count: u64) -> Vec<Writer> {
        let writers = self.open_writers(server, count);
        self.wait_until(|world| writers.iter().all(|writer| world.is_writer_idle(writer)));
        writers
    }

    /// Each writer that has its response writes again. Returns false on a violation.
    fn run_crowd_step(&mut self, writers: &mut [Writer], bytes: usize) -> bool {
        for writer in writers {
            if self.is_writer_idle(writer) {
                self.write_as(writer, NODE, bytes);
            }
        }
        self.run_for(STEP_US)
    }

    /// Ends the slowness of `links`, and checks that the load leaves nothing behind.
    pub(super) fn end_bulk_load(&mut self, links: &[ConnKey]) {
        for key in links {
            self.net.throttle(*key, 0, 0);
            self.net.throttle(*key, 1, 0);
        }

        self.wait_for_responses(BULK);
        self.submit_delete(BULK, NODE);
        self.wait_for_responses(BULK);
        self.expect_ledgers_at_rest();
    }

    /// Leak: without load, no server keeps memory for writes, buffers or snapshots.
    pub(crate) fn expect_ledgers_at_rest(&mut self) {
        let busy = |world: &World| {
            let mut ledgers = (0..world.hosts.len()).filter_map(|h| Some((h, world.ledger_of(h)?)));
            ledgers.find(|(h, ledger)| !world.check.is_at_rest(*h, *ledger))
        };
        self.wait_until(|world| busy(world).is_none());
        if let Some((h, ledger)) = busy(self) {
            let text = format!("server {} keeps {ledger:?} in its ledger", h + 1);
            self.check.fail("Leak", text);
        }
    }
}

//! The drills of flow control: while there is room a client is served, and when there is not, the
//! client that causes the load pays.

use super::{POLL_US, read_timeout_us, sync_us};
use crate::fault::kinds::Target;
use crate::knobs::Knobs;
use crate::machine;
use crate::network::{ConnKey, Kind, Side};
use crate::settings::MEMORY_LIMIT_BYTES;
use crate::swarm::RunOptions;
use crate::world::{Crash, World};
use oxkeeper_types::internal::Rng;
use std::sync::atomic::Ordering::Relaxed;

pub(super) const NODE: &str = "/bulk";

/// These two clients outlast the convergence phase.
pub(super) const QUIET: usize = 0;
pub(super) const BULK: usize = 2;

/// A third of a shorter timeout is within the usual jitter of disks and networks.
const SESSION_MS_MIN: u64 = 2000;

/// A slower disk needs more than a third of the timeout for the writes that it has accepted.
const DISK_SYNC_US_MAX: u64 = 1000;

const NETWORK_DELAY_US_MAX: u64 = 5000;

/// Each result exceeds the client's window, and together they exceed `OUTBOX_BYTES_HIGH` and the
/// server's window.
const RESULT_BYTES: usize = 48 << 10;
const GETS: usize = 112;

/// The first write can already meet the deadlock, and each is logged by every server.
const WRITE_BACKS: usize = 3;

/// A server may let writes below 2 KiB pass larger ones.
const SMALL_WRITE_BYTES: usize = 1800;
const QUIET_WRITE_BYTES: [usize; 3] = [100, 4 << 10, 24 << 10];

/// It would take too many writes to fall further behind.
const LAGGING_SYNC_US_MAX: u64 = 5_000_000;

const IN_FLIGHT_MAX: usize = 64;
pub(super) const STEP_US: u64 = 20_000;

/// A bulk writer, and the followers that it outruns.
struct Load {
    slow_followers: usize,
    /// What each of them receives.
    bytes_per_second: u64,
    write_bytes: usize,
    writes_per_step: usize,
    /// How long it has been writing when the quiet client writes.
    head_start_us: u64,
}

impl Load {
    /// The others are a quorum, and commit 1.2 MB/s.
    const SPARE_FOLLOWER: Load = Load {
        slow_followers: 1,
        bytes_per_second: 500_000,
        write_bytes: SMALL_WRITE_BYTES,
        writes_per_step: 13,
        head_start_us: 1_400_000,
    };

    /// The follower falls behind by more than `syncLimit`.
    fn lagging_follower(options: &RunOptions) -> Load {
        Load {
            bytes_per_second: 100_000,
            writes_per_step: 4,
            // The socket's window hides the first seconds.
            head_start_us: 2 * sync_us(options) + 3_000_000,
            ..Load::SPARE_FOLLOWER
        }
    }

    /// The bulk writer has more in flight than the quorum commits in a third of the timeout. What
    /// the server's memory lets it accept takes less than that.
    fn slow_quorum(options: &RunOptions) -> Load {
        Load {
            slow_followers: usize::MAX,
            bytes_per_second: 600_000 * 3000 / options.session_timeout_ms,
            write_bytes: 16 << 10,
            writes_per_step: 8,
            head_start_us: 300_000,
        }
    }
}

pub(super) fn fits_blocked_sender(options: &RunOptions) -> bool {
    options.session_timeout_ms >= SESSION_MS_MIN && options.counter_max().is_none()
}

/// A slow follower must acknowledge something within `syncLimit`, or the leader merely drops it.
pub(super) fn fits_bulk_writer(options: &RunOptions) -> bool {
    options.clients > BULK
        && options.session_timeout_ms >= SESSION_MS_MIN
        && options.disk_sync_us <= DISK_SYNC_US_MAX
        && options.knobs.leader_serves
        && sync_us(options) >= 2_500_000
}

/// These drills expect exact rates, which unusual buffer sizes and slow networks would distort.
pub(super) fn fits_crowds(options: &RunOptions) -> bool {
    fits_bulk_writer(options)
        && options.knobs == Knobs::default()
        && options.network_delay_us <= NETWORK_DELAY_US_MAX
}

/// The drill lasts twice `syncLimit`, and each of its writes takes a thirty-second of that.
pub(super) fn fits_slow_quorum(options: &RunOptions) -> bool {
    fits_crowds(options) && sync_us(options) <= LAGGING_SYNC_US_MAX
}

impl World {
    /// BlockedSender: a client pipelines large gets and writes results back, and reads nothing
    /// while it sends. Memory is unlimited, so it must complete on the same connection.
    pub(super) fn drill_blocked_sender(&mut self, r: &mut Rng) {
        machine::widen_windows(Knobs::default().window_bytes);
        self.reconnect_as(QUIET, r.index(self.hosts.len()), true);
        if !self.wait_until(World::all_are_connected) {
            return;
        }

        self.submit_create(QUIET, NODE, vec![b'b'; RESULT_BYTES]);
        let Some(conn) = self.wait_for_responses(QUIET) else {
            return;
        };

        let leaders = self.check.counts.leaders;
        self.clients[QUIET].write_backs = WRITE_BACKS;
        (0..GETS).for_each(|_| self.submit_get(QUIET, NODE, false));

        let has_completed = self.wait_for_responses(QUIET) == Some(conn);
        self.clients[QUIET].write_backs = 0;
        if self.check.counts.leaders != leaders {
            return;
        }

        self.check.count("blocked senders");
        if !has_completed {
            let text = format!(
                "client {} and server {} both wait to send, until the client gives up",
                QUIET + 1,
                conn.1 + 1
            );
            return self.check.fail("BlockedSender", text);
        }
        self.submit_delete(QUIET, NODE);
    }

    /// QuietWriter: while a bulk writer outruns some followers, a client that has been idle for
    /// almost a third of its timeout gets a write through before it would give up.
    pub(super) fn drill_bulk_writer(&mut self, r: &mut Rng) {
        let Some(leader) = self.prepare_bulk_load() else {
            return;
        };

        let (load, counter) = if sync_us(&self.options) <= LAGGING_SYNC_US_MAX && r.chance(40) {
            (
                Load::lagging_follower(&self.options),
                "writes past a slow follower",
            )
        } else if r.chance(70) {
            (Load::SPARE_FOLLOWER, "writes past a slow follower")
        } else {
            (Load::slow_quorum(&self.options), "writes to a slow quorum")
        };
        let followers = (0..self.options.voters).filter(|h| *h != leader);
        let slow = followers.take(load.slow_followers);
        let links = self.slow_links(leader, slow, 1, load.bytes_per_second);
        self.expect_quiet_write(*r.pick(&QUIET_WRITE_BYTES), &load, counter);

        // Without further writes, a follower that lags far enough now gets a snapshot.
        if load.head_start_us > sync_us(&self.options) {
            self.run_for(sync_us(&self.options) * 3 / 2);
        }

        self.end_bulk_load(&links);
    }

    /// Gives all servers a memory limit, and moves both clients to the leader, which it returns.
    pub(super) fn prepare_bulk_load(&mut self) -> Option<usize> {
        if !self.restart_with_memory_limit() {
            return None;
        }

        let leader = self.find(Target::Leader);
        self.check.allow_write_pauses();
        if !self.place_clients(leader, leader) {
            return None;
        }

        for h in 0..self.hosts.len() {
            let ledger = self.ledger_of(h)?;
            self.check.note_idle_ledger(h, ledger, MEMORY_LIMIT_BYTES);
        }
        Some(leader)
    }

    /// Connects the two clients to these servers, and creates their node. Returns whether they are
    /// there.
    pub(super) fn place_clients(&mut self, quiet_server: usize, bulk_server: usize) -> bool {
        machine::widen_windows(Knobs::default().window_bytes);
        self.reconnect_as(QUIET, quiet_server, false);
        self.reconnect_as(BULK, bulk_server, false);
        if !self.wait_until(World::all_are_connected) {
            return false;
        }

        self.submit_create(BULK, NODE, Vec::new());
        self.wait_for_responses(BULK);

        let server_of = |c: usize| self.clients[c].conn.map(|(_, server)| server);
        server_of(QUIET) == Some(quiet_server) && server_of(BULK) == Some(bulk_server)
    }

    fn expect_quiet_write(&mut self, bytes: usize, load: &Load, counter: &'static str) {
        let conn = self.clients[QUIET].conn;
        let leaders = self.check.counts.leaders;

        let idle_us = self.options.session_timeout_ms * 300;
        let write_at = self.now + idle_us.max(load.head_start_us);
        let load_at = write_at - load.head_start_us;
        while self.run_bulk_step(load, load_at, write_at - idle_us) {}

        // The response is the client's last data, because it writes before its next ping is due.
        self.submit_get(QUIET, NODE, false);
        while !self.clients[QUIET].is_idle() && self.run_bulk_step(load, load_at, write_at) {}
        let gives_up_at = self.now + read_timeout_us(&self.options);
        while self.run_bulk_step(load, load_at, write_at) {}

        self.submit_set(QUIET, NODE, vec![b'q'; bytes]);
        while !self.clients[QUIET].is_idle() && self.run_bulk_step(load, load_at, gives_up_at) {}

        self.check.count(counter);
        let client = &self.clients[QUIET];
        if client.conn != conn || !client.is_idle() {
            let text = format!(
                "client {} gives up on a write of {bytes} bytes ({counter}; {} elections)",
                QUIET + 1,
                self.check.counts.leaders - leaders
            );
            self.check.fail("QuietWriter", text);
        }
    }

    /// Runs one step, in which the bulk writer writes if `load_at` has come. Returns false once
    /// `until` has come, and on a violation.
    fn run_bulk_step(&mut self, load: &Load, load_at: u64, until: u64) -> bool {
        if self.now >= until {
            return false;
        }

        let bulk = &self.clients[BULK];
        if self.now >= load_at && bulk.session.state().is_connected() {
            let room = IN_FLIGHT_MAX.saturating_sub(bulk.in_flight());
            for _ in 0..room.min(load.writes_per_step) {
                self.submit_set(BULK, NODE, vec![b'b'; load.write_bytes]);
            }
        }

        self.run_for(STEP_US.min(until - self.now))
    }

    /// Limits the links of these learners, and returns them. Side 0 is what a learner sends, and
    /// side 1 what the leader does.
    pub(super) fn slow_links(
        &mut self,
        leader: usize,
        learners: impl Iterator<Item = usize>,
        side: Side,
        bytes_per_second: u64,
    ) -> Vec<ConnKey> {
        let slow = Vec::from_iter(learners);
        let mut links = self.net.keys();
        links.retain(|key| {
            self.net.conn(*key).is_some_and(|conn| {
                conn.kind == Kind::Quorum && conn.ends[1] == leader && slow.contains(&conn.ends[0])
            })
        });
        for key in &links {
            self.net.throttle(*key, side, bytes_per_second);
        }
        links
    }

    /// Without a limit, a queue would have to reach hundreds of megabytes. Returns whether all
    /// servers serve again.
    fn restart_with_memory_limit(&mut self) -> bool {
        // A snapshot of megabytes after every few writes would take most of the simulator's time.
        self.options.snap_count = self.options.snap_count.max(1000);

        for h in 0..self.hosts.len() {
            self.crash(h, Crash::Killed);
            self.restart_after(h, 1000);

            let host = &mut self.hosts[h];
            host.memory_limit = Some(MEMORY_LIMIT_BYTES);
            host.settings = None;
            // The drill is about followers, so snapshots do not add their own delay.
            host.pace.snapshot_us.store(0, Relaxed);
        }

        // The clients must notice the restart first.
        self.run_for(POLL_US)
            && self.wait_until(|world| world.all_serve() && world.all_are_connected())
    }

    /// The client's connection once it has nothing in flight, or `None` if it loses that first.
    pub(super) fn wait_for_responses(&mut self, c: usize) -> Option<(ConnKey, usize)> {
        let conn = self.clients[c].conn;
        self.wait_until(|world| world.clients[c].is_idle() || world.clients[c].conn != conn);

        conn.filter(|_| self.clients[c].is_idle() && self.clients[c].conn == conn)
    }

    /// Returns whether the condition came to hold within the time limit of a recovery.
    pub(super) fn wait_until(&mut self, holds: impl Fn(&World) -> bool) -> bool {
        let limit = self.now + self.options.recovery_ms_max() * 1000;
        while !holds(self) && self.now < limit && self.run_for(STEP_US) {}

        holds(self) && self.check.violation.is_none()
    }
}

//! The drills of lease rules 3 to 5 in `docs/internals/ZAB.md`: what live clients must not notice.

use super::{POLL_US, sync_us};
use crate::network::{ConnKey, Kind};
use crate::swarm::RunOptions;
use crate::world::World;
use oxkeeper_types::internal::Rng;
use std::sync::atomic::Ordering::Relaxed;

/// The time in which a lease connection is redialled after an outage.
const REDIAL_US: u64 = 700_000;

/// Long enough to end a lease, but at least two ticks short of `syncLimit`, at which ZooKeeper
/// gives up its quorum links too.
pub(super) fn stall_us(options: &RunOptions) -> u64 {
    let tick_us = options.tick_ms * 1000;
    (sync_us(options) - 2 * tick_us).min(options.session_timeout_ms * 500 + 2 * tick_us)
}

/// At most half the session timeout, less the time to redial the lease connection. TCP's backoff
/// may block the quorum link for as long again, which must not reach `syncLimit`.
pub(super) fn outage_us(options: &RunOptions) -> u64 {
    let link_us = (sync_us(options) / 2).saturating_sub(options.tick_ms * 1000 + POLL_US);
    (options.session_timeout_ms * 500)
        .saturating_sub(REDIAL_US)
        .min(link_us)
}

impl World {
    /// Every quorum link delivers late, in one direction or both, as if behind a backlog.
    pub(super) fn drill_congestion(&mut self, r: &mut Rng) {
        let us = stall_us(&self.options);
        let sides = if r.chance(50) { 0..2 } else { 1..2 };

        for key in self.connections(|kind, _| kind == Kind::Quorum) {
            sides
                .clone()
                .for_each(|side| self.net.stall(key, side, self.now + us));
        }

        self.expect_undisturbed(
            "clients through congestion",
            self.connected_clients(),
            |world| world.run_with_load(r, us),
        );
    }

    pub(super) fn drill_slow_disks(&mut self, r: &mut Rng) {
        self.expect_undisturbed(
            "clients through a disk stall",
            self.connected_clients(),
            |world| {
                world
                    .hosts
                    .iter()
                    .for_each(|host| host.pace.hangs.store(true, Relaxed));
                world.run_with_load(r, stall_us(&world.options));
                world
                    .hosts
                    .iter()
                    .for_each(|host| host.pace.hangs.store(false, Relaxed));
            },
        );
    }

    /// Exempts a client whose ping is overdue by more than half the grace period. After a whole
    /// one, the leader may assume that the client is dead, so its next request must wait for a
    /// report. The other half allows for that request's time on the network.
    ///
    /// Also exempts the isolated server's clients that have been idle since its last election, which
    /// ends their leases. ZooKeeper has disconnected them at that election, and their next ping is
    /// due within a third of their timeout.
    pub(super) fn drill_outage(&mut self, r: &mut Rng) {
        let Some((_, (_, server))) = self.clients_of_followers().first().copied() else {
            return;
        };
        let us = outage_us(&self.options);

        // The lease covers the next ping only if that is on time.
        let idle_us_max =
            self.options.session_timeout_ms * 1000 / 3 + self.check.grace().0 as u64 * 500;
        let mut clients = self.connected_clients();
        let running = self.hosts[server].running.as_ref();
        let role_left_at = running.map_or(0, |running| running.role_left_at);
        clients.retain(|(c, (_, at))| {
            let contact = &self.clients[*c].contact;
            contact.has_requested_since(self.now.saturating_sub(idle_us_max))
                && (*at != server || contact.has_requested_since(role_left_at))
        });

        self.expect_undisturbed("clients through an outage", clients, |world| {
            world.isolate_from_peers(server);
            world.run_with_reads(r, us);
            world.net.end_faults(world.now);
            world.run_with_reads(r, us + REDIAL_US);
        });
    }

    pub(super) fn drill_isolated_follower(&mut self) {
        let Some((c, (_, server))) = self.clients_of_followers().first().copied() else {
            return;
        };
        let session = self.clients[c].session.id();

        self.clients[c].hasty = true;
        self.isolate_from_peers(server);
        self.run_for(self.options.session_timeout_ms * 1200 + self.options.tick_ms * 2000);

        self.check.count("clients of an isolated follower");
        if self.check.has_expired(session) {
            let text = format!(
                "session {session} has expired, and only server {} was cut off",
                server + 1
            );
            self.check.fail("KeepsSessions", text);
        }
    }

    fn isolate_from_peers(&mut self, server: usize) {
        for other in 0..self.hosts.len() {
            self.net.set_cut(server, other, true);
            self.net.set_cut(other, server, true);
        }
    }

    /// The writes come last: as in ZooKeeper, they hold back the responses to pings. New sessions
    /// give the links and disks work from the start.
    fn run_with_load(&mut self, r: &mut Rng, us: u64) {
        let writing_us = us.min(self.options.session_timeout_ms * 100);

        self.open_idle_sessions(r.draw(), 3);
        self.run_with_reads(r, us - writing_us);

        for (c, _) in self.connected_clients() {
            self.submit_mixed_requests(c, r.draw(), r.between(1, 8));
        }
        self.run_for(writing_us);
    }

    /// The reads stand in for punctual pings, because a simulated client's timer is coarse.
    fn run_with_reads(&mut self, r: &mut Rng, us: u64) {
        let until = self.now + us;

        while self.now < until {
            self.connected_clients()
                .into_iter()
                .for_each(|(c, _)| self.submit_read(c, r));
            self.run_for((self.options.session_timeout_ms * 250).min(until - self.now));
        }
    }

    /// Undisturbed: `fault` causes no election and closes no connection of `clients`.
    ///
    /// It does not cover:
    ///
    /// - A connection that silently drops all data, because no server can keep it alive.
    /// - An ensemble in which a fault has removed the status from a leader's handshake. The learner
    ///   rightly opens no lease connection, and no real leader grants leases without a status.
    fn expect_undisturbed(
        &mut self,
        counter: &'static str,
        mut clients: Vec<(usize, (ConnKey, usize))>,
        fault: impl FnOnce(&mut World),
    ) {
        let is_open = |key: &ConnKey| {
            self.net
                .conn(*key)
                .is_some_and(|conn| conn.closed == [false; 2])
        };
        let lacks_lease_connection = self.links_without_status.iter().any(is_open);

        // An idle client may not have noticed that an earlier fault has broken its connection.
        clients.retain(|(_, (key, _))| !self.net.is_dead(*key));
        let leaders = self.check.counts.leaders;

        fault(self);
        self.run_for(2 * POLL_US);
        if lacks_lease_connection {
            return;
        }

        if self.check.counts.leaders != leaders || !self.all_serve() {
            self.check.fail(
                "Undisturbed",
                format!("a server has left its role ({counter})"),
            );
        }

        for (c, conn) in clients {
            self.check.count(counter);
            if self.clients[c].conn != Some(conn) {
                let text = format!(
                    "client {} has lost its connection to server {} ({counter})",
                    c + 1,
                    conn.1 + 1
                );
                self.check.fail("Undisturbed", text);
            }
        }
    }
}

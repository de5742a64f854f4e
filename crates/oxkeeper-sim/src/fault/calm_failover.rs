//! KeepsConnections: when the leader of a healthy ensemble is killed under load, every client of another server keeps its connection and
//! gets all its responses. The other rules allow a server to close a connection at any time.

use super::Target;
use crate::foreign::plan::Others;
use crate::members::Members;
use crate::random::Random;
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::world::{Crash, World};
use oxkeeper_replica::output::Mode;

/// The share of eligible runs that have this phase.
const PERCENT: u64 = 60;
/// Longer than any hold.
const FAILOVER_US: u64 = 2_500_000;
/// A connection is held for a quarter of its session timeout. An observer needs longer than a follower, because it first waits
/// for its master.
const OBSERVER_SESSION_MS_MIN: u64 = 4000;
const POLL_US: u64 = 200_000;

/// The remaining voters must be a quorum, and no server may need a snapshot or a second election.
fn is_eligible(options: &RunOptions) -> bool {
    let has_spare_voter = options.voters >= 3 && !options.weighted && options.members == Members::Same;
    let sends_diffs = options.commit_log_count >= 100 && !options.knobs.force_snapshot_sync;
    // A faulty leader may still be waiting for the next dial.
    let is_honest = !Others::of(options).liars;
    has_spare_voter
        && sends_diffs
        && is_honest
        && options.counter_max().is_none()
        && crate::settings::all_keep_connections(options)
}

impl World {
    /// Runs once all servers have converged. The leader is restarted afterwards. Returns false on a violation.
    pub(crate) fn check_calm_failover(&mut self) -> bool {
        let r = &mut Random::new(self.options.seed, "calm failover");
        if !is_eligible(&self.options) || !r.chance(PERCENT) || !self.all_serve() {
            return true;
        }
        let leader = self.find(Target::Leader);
        let mut survivors = Vec::new();
        for c in 0..self.clients.len() {
            let client = &self.clients[c];
            if client.session.state().is_connected() {
                survivors.extend(client.conn.filter(|(_, server)| *server != leader).map(|conn| (c, conn)));
                self.submit_mixed_requests(c, r.draw(), r.between(1, 8));
            }
        }
        self.schedule_pipes();
        if !self.run_until(self.now + r.below(5 * self.options.network_delay_us + self.options.disk_sync_us)) {
            return false;
        }
        self.trace.note(self.now, Actor::World, "calm failover", &[], || format!("server {} is killed", leader + 1));
        let killed_at = self.now;
        self.crash(leader, Crash::Killed);
        self.schedule_pipes();
        if !self.run_until(killed_at + FAILOVER_US) {
            return false;
        }
        let successor = self.find(Target::Leader);
        survivors.retain(|(_, (_, server))| self.options.knobs.leader_serves || *server != successor);
        let covers_observers =
            !self.options.observer_masters || self.options.session_timeout_ms >= OBSERVER_SESSION_MS_MIN;
        survivors.retain(|(_, (_, server))| covers_observers || *server < self.options.voters);
        for (c, conn) in survivors {
            self.check.count("clients through a calm failover");
            if self.clients[c].conn != Some(conn) || self.clients[c].has_waited_since(killed_at) {
                let text = format!("client {} of server {} lost its connection or a response", c + 1, conn.1 + 1);
                self.check.fail("KeepsConnections", text);
            }
        }
        self.restart_after(leader, 0);
        let limit = self.now + self.options.recovery_ms_max() * 1000;
        while self.run_until(self.now + POLL_US) && !self.all_serve() && self.now < limit {}
        self.check.violation.is_none()
    }

    fn all_serve(&self) -> bool {
        let serves = |mode| matches!(mode, Mode::Leader | Mode::Follower | Mode::Observer);
        self.hosts.iter().all(|host| host.running.as_ref().is_some_and(|running| serves(running.mode)))
    }
}

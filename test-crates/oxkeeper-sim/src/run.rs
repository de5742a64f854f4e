//! The phases of a run: faults, recovery, convergence and the operator.

use crate::check::{Counts, Violation};
use crate::host::Running;
use crate::knobs::Knobs;
use crate::machine;
use crate::swarm::RunOptions;
use crate::trace::Actor;
use crate::world::World;
use oxkeeper_replica::output::Mode;
use oxkeeper_types::SessionId;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// The interval between progress checks, in simulated milliseconds.
const POLL_MS: u64 = 200;

/// How often convergence may begin its wait again because the leader has changed.
const CONVERGENCE_WAITS_MAX: usize = 5;

/// Longer than any pause of a client between two connections.
const RECONNECT_US_MAX: u64 = 3_000_000;

/// The longest election back-off plus a synchronisation, in simulated milliseconds.
const REJOIN_MS_MAX: u64 = 75_000;

#[derive(Clone, Debug)]
pub struct Outcome {
    pub options: RunOptions,
    pub violation: Option<Violation>,
    pub hash: u64,
    pub events: u64,
    pub simulated_us: u64,
    pub counts: Counts,
    /// Counts by the names in [`crate::coverage`].
    pub seen: BTreeMap<String, u64>,
}

/// Runs a seed, and prints its trace if `is_shown`. In builds that unwind, a failed assertion is
/// reported as a violation.
pub fn run(options: &RunOptions, is_shown: bool) -> Outcome {
    let options = options.clone().settled();
    let mut world = World::new(options.clone(), is_shown);

    let done = catch_unwind(AssertUnwindSafe(|| world.run_phases()));
    if let Err(panic) = done {
        let text = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|s| s.to_string()))
            .unwrap_or_else(|| "a panic without a message".to_string());
        world.check.fail("ShouldNotBeTriggered", text);
    }

    if let Some(violation) = world.check.violation.clone() {
        world
            .trace
            .note(world.now, Actor::World, "violation", &[], || {
                violation.to_string()
            });
    }

    Outcome {
        options,
        violation: world.check.violation.clone(),
        hash: world.trace.hash(),
        events: world.trace.events(),
        simulated_us: world.now,
        counts: world.check.counts,
        seen: crate::coverage::seen(&world),
    }
}

impl World {
    fn run_phases(&mut self) {
        if !self.run_until(self.options.duration_ms * 1000) {
            return;
        }

        self.end_faults();
        self.schedule_pipes();
        let is_served = if self.options.members.are_written() {
            self.check_membership_changes()
        } else {
            self.wait_until_served()
        };

        if is_served && self.restart_dead_servers() && self.recover_from_log_gaps() {
            self.converge();
            self.operate();
        }
    }

    /// Liveness: every client must be served within a time limit.
    pub(crate) fn wait_until_served(&mut self) -> bool {
        let faults_ended_at = self.now;
        let limit = faults_ended_at + self.options.recovery_ms_max() * 1000;
        while self.now < limit {
            if !self.run_until(self.now + POLL_MS * 1000) {
                return false;
            }
            if self.clients.iter().all(|client| client.is_served()) {
                self.check.counts.recovery_ms = (self.now - faults_ended_at) / 1000;
                return true;
            }
        }

        let waiting: Vec<usize> = self
            .clients
            .iter()
            .enumerate()
            .filter(|(_, client)| !client.is_served())
            .map(|(c, _)| c + 1)
            .collect();
        let modes: Vec<_> = self
            .hosts
            .iter()
            .map(|h| h.running.as_ref().map(|r| r.mode))
            .collect();
        let text = format!(
            "clients {waiting:?} had no write acknowledged, or no turn at the lock, after \
             everything was healed; servers: {modes:?}"
        );
        self.check.fail("Liveness", text);
        false
    }

    /// Clients stop, and half of them disappear. All servers must then converge.
    fn converge(&mut self) {
        if !self.replace_foreign_members() {
            return;
        }

        // A disk that had died returns with its data.
        (0..self.hosts.len()).for_each(|h| self.revive(h));
        for c in 0..self.clients.len() {
            self.clients[c].retired = true;
            if c % 2 == 1 {
                self.client_vanishes(c, c % 4 == 1);
            }
        }
        self.schedule_pipes();

        let Some(since) = self.wait_for_expiries() else {
            return;
        };

        for c in 0..self.clients.len() {
            if self.clients[c].conn.is_some() && self.clients[c].has_waited_since(since) {
                self.check.fail(
                    "Stalled",
                    format!("client {} still waits for a response at the end", c + 1),
                );
            }
            for session in self.clients[c].abandoned.clone() {
                self.check.check_session_closed(c, session);
            }
        }
        self.check.check_live_sessions(&self.live_sessions(), since);

        let has_converged = self.wait_until_caught_up()
            && (self.options.always_operates || self.run_drills())
            && self.wait_until_caught_up();
        if !has_converged {
            return;
        }

        // The leader can commit a transaction of its own while the ledgers come to rest.
        self.expect_ledgers_at_rest();
        if self.wait_until_caught_up() {
            self.check_final_state();
        }
    }

    /// Waits for one session timeout under a single leader. Returns when the last wait began, or
    /// `None` if a violation interrupted it.
    fn wait_for_expiries(&mut self) -> Option<u64> {
        let expiry = self
            .options
            .session_timeout_ms
            .max(2 * self.options.tick_ms)
            + 4 * self.options.tick_ms;

        // The margin covers clock drift and reporting by learners. A new leader resets every
        // timeout.
        let mut since = self.now;
        let mut waits = 0;
        let mut extra_waits = self.epochs_filled_by_expiries();
        while waits < CONVERGENCE_WAITS_MAX {
            // A client sends no pings while it pauses before a dial, and that pause can exceed a
            // short session timeout.
            let limit = self.now + RECONNECT_US_MAX;
            while !self.all_are_connected() && self.now < limit {
                if !self.run_until(self.now + POLL_MS * 1000) {
                    return None;
                }
            }

            let leaders = self.check.counts.leaders;
            let expired = self.check.counts.expired;
            let expiries = self.check.counts.expiries;
            since = self.now;
            let us = (expiry * 12 / 10 + 3_000) * 1000;
            if !self.run_until(since + us) {
                return None;
            }

            // There may be no leader while the disks work through the expiries of many sessions.
            if self.check.counts.leaders == leaders && self.has_leader() {
                if self.check.counts.expired > expired {
                    self.check.fail(
                        "SessionExpiry",
                        "a session has ended whose client sends its pings".to_string(),
                    );
                }
                break;
            }

            if extra_waits > 0 && self.check.counts.expiries > expiries {
                extra_waits -= 1;
            } else {
                waits += 1;
            }
        }

        Some(since)
    }

    /// Each expiry takes a zxid, so no server can close the open sessions in fewer epochs, and each
    /// epoch costs a session timeout. This is 0 unless the run has short epochs.
    fn epochs_filled_by_expiries(&self) -> usize {
        let sessions = self.check.model.sessions.len();
        let epoch_txns = self.options.counter_max().unwrap_or(u32::MAX);
        sessions / epoch_txns as usize
    }

    fn check_final_state(&mut self) {
        let last = self.check.model.last;
        for h in 0..self.hosts.len() {
            if self.hosts[h].absent {
                continue;
            }
            let Some(at) = self.applied(h) else {
                self.check
                    .fail("Liveness", format!("server {} is down in the end", h + 1));
                continue;
            };

            if self.check.last_txn(at) != last {
                let text = format!(
                    "server {} is at {at} in the end, the others are at {last}",
                    h + 1
                );
                self.check.fail("Liveness", text);
            }

            if oxkeeper_storage::recovery::degraded::is_degraded(
                &self.hosts[h].disk,
                &self.hosts[h].dirs,
            ) {
                self.check.fail(
                    "Liveness",
                    format!("server {} still lacks what its disk has lost", h + 1),
                );
            }

            if let Some(mode) = self.hosts[h].running.as_ref().map(|running| running.mode) {
                self.check.check_final_role(h, mode);
            }
            self.check.check_not_paused(h);
            self.compare_tree(h);
        }
    }

    fn live_sessions(&self) -> Vec<SessionId> {
        self.clients
            .iter()
            .map(|client| client.session.id())
            .collect()
    }

    fn has_leader(&self) -> bool {
        let mut modes = self
            .hosts
            .iter()
            .filter_map(|host| Some(host.running.as_ref()?.mode));
        modes.any(|mode| matches!(mode, Mode::Leader | Mode::Standalone))
    }

    /// Waits until all servers have caught up, or for a time limit. Returns false on a violation.
    fn wait_until_caught_up(&mut self) -> bool {
        // A learner needs several attempts if its link takes longer than `initLimit` for the history.
        // So the second wait has a wide window.
        for window in [0, Knobs::default().window_bytes] {
            if self.any_server_lags() {
                machine::widen_windows(window);
            }
            // After a long partition, the election back-off is up to a minute.
            let limit = self.now + REJOIN_MS_MAX * 1000;
            while self.any_server_lags() && self.now < limit {
                if !self.run_until(self.now + POLL_MS * 1000) {
                    return false;
                }
            }
        }

        true
    }

    fn any_server_lags(&self) -> bool {
        let last = self.check.model.last;
        let is_behind = |r: &Running| self.check.last_txn(r.applied.0) != last;
        let mut present = (0..self.hosts.len()).filter(|h| !self.hosts[*h].absent);
        present.any(|h| self.hosts[h].running.as_ref().is_none_or(is_behind))
    }

    /// Retries while a server thread holds the state lock.
    fn compare_tree(&mut self, h: usize) {
        loop {
            let server = self.hosts[h]
                .running
                .as_ref()
                .and_then(|running| running.server.as_ref());
            let Some(serving) = server.map(|server| server.state().clone()) else {
                return;
            };
            if let Some(state) = serving.handover.try_read() {
                return self.check.compare_tree(h, &state.tree);
            }
            if !self.run_until(self.now + 100) {
                return;
            }
        }
    }
}

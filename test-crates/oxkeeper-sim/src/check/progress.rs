//! Stalled: a connection's oldest request has no response while its server completes one write
//! after another for other clients.
//!
//! A server may delay some requests on purpose. Each such delay has a bound here, after which the
//! writes that pass the request count again.

use super::{Checks, Connection};
use crate::swarm::RunOptions;
use oxkeeper_types::{OpCode, SessionId};
use std::collections::BTreeMap;

/// A request needs at most a few rounds: a probe or a session upgrade, then its own transaction.
const ROUNDS_MAX: usize = 10;

/// Some recipes retry without any delay, so a server paces a client whose request it had no room
/// for. That takes at most a sixteenth of the session timeout on the server's own clock.
const PACING_DIVISOR: u64 = 12;

/// When a round ended.
#[derive(Clone, Copy)]
struct Round {
    at: u64,
    /// On the server's own clock, which a fault may have slowed almost to a stop.
    by_server: u64,
}

/// Times are simulated microseconds.
pub(super) struct Progress {
    /// By server. A round ends with the response to a write that arrived in it.
    rounds: Vec<Vec<Round>>,
    /// When each server last refused or denied a write of each session.
    denied_at: BTreeMap<(usize, SessionId), u64>,
    /// By server: until when it may lack the memory for a watch.
    short_of_watches_until: Vec<Option<u64>>,
    /// Snapshots, disks or followers can make writers wait.
    may_pause_writes: bool,
}

impl Progress {
    pub(super) fn new(options: &RunOptions) -> Progress {
        Progress {
            rounds: vec![Vec::new(); options.machines()],
            denied_at: BTreeMap::new(),
            short_of_watches_until: vec![None; options.machines()],
            may_pause_writes: crate::fault::memory::lacks_spare(options),
        }
    }

    pub(super) fn round(&self, h: usize) -> usize {
        self.rounds[h].len()
    }

    /// The times from which rounds count against the connection's oldest request.
    fn due_at(&self, connection: &Connection, is_ordered: bool, first: Round) -> Round {
        let h = connection.server;

        // Some writes wait so that the queues stay bounded, but none until its client gives up:
        // two thirds of the timeout after the last data that it received.
        let paused_until = if self.may_pause_writes && is_ordered {
            connection.sent_before_wait_at + connection.timeout_us * 2 / 3
        } else {
            0
        };

        let pacing_us = connection.timeout_us / PACING_DIVISOR;
        let denied_at = connection
            .session
            .and_then(|session| self.denied_at.get(&(h, session)));
        let shortage_at = denied_at.copied().max(self.short_of_watches_until[h]);
        let is_paced = shortage_at.is_some_and(|at| at + pacing_us >= connection.waits_since);

        // From the first round, because a server that is itself stopped starts no timer.
        Round {
            at: paused_until,
            by_server: first.by_server + if is_paced { pacing_us } else { 0 },
        }
    }
}

impl Checks {
    /// A write that arrived in this round has its response.
    pub(super) fn on_write_response_in(&mut self, h: usize, round: usize) {
        if round == self.progress.round(h) {
            self.progress.rounds[h].push(Round {
                at: self.now,
                by_server: self.clocks[h].monotonic_us(self.now),
            });
        }
    }

    pub(super) fn on_session_paced(&mut self, h: usize, session: SessionId) {
        self.progress.denied_at.insert((h, session), self.now);
    }

    pub(crate) fn on_short_of_watches(&mut self, h: usize, until: u64) {
        let known = &mut self.progress.short_of_watches_until[h];
        *known = Some(until).max(*known);
    }

    pub(crate) fn allow_write_pauses(&mut self) {
        self.progress.may_pause_writes = true;
    }

    /// Runs whenever the client sends something, be it a ping or its FIN.
    pub(crate) fn check_progress(&mut self, connection: &Connection) {
        // The server cannot send to a client that does not read, for just as long as that lasts.
        let Some(request) = connection.oldest().filter(|_| !connection.is_blocked) else {
            return;
        };

        let rounds = &self.progress.rounds[connection.server][connection.waits_since_round..];
        if rounds.len() <= ROUNDS_MAX {
            return;
        }

        let is_ordered = request.is_write() || request.op == Some(OpCode::Sync);
        let due = self.progress.due_at(connection, is_ordered, rounds[0]);
        let is_early = |round: &Round| round.at < due.at || round.by_server < due.by_server;
        let late = rounds.len() - rounds.partition_point(is_early);
        if late > ROUNDS_MAX {
            let text = format!(
                "{} has no response after {} later writes in a row",
                connection.label(request),
                rounds.len()
            );
            self.fail("Stalled", text);
        }
    }
}

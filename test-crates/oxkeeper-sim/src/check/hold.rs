//! HoldBounded: a server that has lost its leader keeps a connection for at most a quarter of its
//! session timeout, and at most 2 s.
//!
//! This module also tracks when each server has no leader, and counts the kinds of holds for
//! [`crate::coverage`].

use super::Checks;
use crate::host::Running;
use oxkeeper_replica::output::Mode;
use oxkeeper_types::{ConnId, Epoch, Millis, SessionId};
use oxkeeper_zab::RoleChange;
use std::collections::{BTreeMap, BTreeSet};

/// A tick, if longer, replaces it, but no run has such ticks.
const HOLD_MAX: Millis = Millis(2000);

/// One server process, as far as holds are concerned.
#[derive(Default)]
pub(super) struct HoldView {
    /// The established connections, with their sessions and timeouts.
    pub connections: BTreeMap<ConnId, (SessionId, Millis)>,
    /// The replica may hold a disconnect, and establish the connection before it replays that.
    pub closed: BTreeSet<ConnId>,
    is_read_only: bool,
    /// By Zab's role. An observer master relays even while it holds its own clients.
    is_follower: bool,
    /// By Zab's role, not the serving mode: the simulated microseconds and the core's round at
    /// which it lost its leader.
    leaderless: Option<(u64, u64)>,
    /// The epoch in which it last had a leader.
    epoch: Option<Epoch>,
    hold: Option<Hold>,
    /// When the last hold began, in simulated microseconds.
    last_began: Option<u64>,
}

struct Hold {
    since: Millis,
    /// The mode and the epoch before it.
    mode: Mode,
    epoch: Option<Epoch>,
    /// The connection that was overdue at the previous tick.
    overdue: Option<ConnId>,
    has_truncated: bool,
    /// An election has ended, and another one has begun after it.
    has_found_leader: bool,
    has_failed_again: bool,
}

impl Checks {
    /// `None` in the round in which the server loses its leader, because the core tells the I/O
    /// threads only at the end of it.
    pub(super) fn leaderless_since(&self, h: usize) -> Option<u64> {
        let (since, round) = self.holds[h].leaderless?;
        (crate::machine::core_round(h) > round).then_some(since)
    }

    pub(super) fn is_read_only(&self, h: usize) -> bool {
        self.holds[h].is_read_only
    }

    pub(crate) fn is_follower(&self, h: usize) -> bool {
        self.holds[h].is_follower
    }

    pub(super) fn last_hold(&self, h: usize) -> Option<u64> {
        self.holds[h].last_began
    }

    pub(crate) fn is_connected(&self, h: usize, session: SessionId) -> bool {
        self.holds[h]
            .connections
            .values()
            .any(|(connected, _)| *connected == session)
    }

    pub(crate) fn is_holding(&self, h: usize) -> bool {
        self.holds[h].hold.is_some() && !self.holds[h].connections.is_empty()
    }

    pub(crate) fn on_connection_established(
        &mut self,
        h: usize,
        conn: ConnId,
        session: SessionId,
        timeout: Millis,
    ) {
        if !self.holds[h].closed.contains(&conn) {
            self.holds[h].connections.insert(conn, (session, timeout));
        }
    }

    pub(crate) fn on_truncation(&mut self, h: usize) {
        self.holds[h]
            .hold
            .iter_mut()
            .for_each(|hold| hold.has_truncated = true);
    }

    pub(super) fn track_leader(&mut self, h: usize, running: &Running, role: RoleChange) {
        let view = &mut self.holds[h];
        view.is_follower = matches!(role, RoleChange::Following { serving: true, .. });

        match role {
            RoleChange::Looking => {
                view.hold
                    .iter_mut()
                    .for_each(|hold| hold.has_failed_again |= hold.has_found_leader);
                view.leaderless
                    .get_or_insert((self.now, crate::machine::core_round(h)));
            }
            RoleChange::Leading { .. }
            | RoleChange::Following { serving: true, .. }
            | RoleChange::Observing { serving: true, .. } => {
                view.leaderless = None;
                view.epoch = Some(running.durable.current);
            }
            _ => view
                .hold
                .iter_mut()
                .for_each(|hold| hold.has_found_leader = true),
        }
    }

    /// The serving mode changes. Connections that do not survive this have been closed.
    pub fn on_serve(&mut self, h: usize, mode: Mode) {
        self.holds[h].is_read_only = mode == Mode::ReadOnly;
        match mode {
            // A hold that closes its connections drops their activity, as ZooKeeper does when it
            // loses its leader.
            Mode::Looking if self.holds[h].connections.is_empty() => {
                self.session_views[h].unreported.clear()
            }
            Mode::Looking => {}
            Mode::ReadOnly if self.is_holding(h) => self.fail(
                "HoldBounded",
                format!(
                    "server {} becomes read-only with the connections that it held",
                    h + 1
                ),
            ),
            _ => self.end_hold(h),
        }
    }

    /// The server stops serving in `mode`. A hold begins if it still has connections.
    pub fn on_role_left(&mut self, h: usize, mode: Mode) {
        let since = self.millis(h);
        let view = &mut self.holds[h];
        let has_served = matches!(mode, Mode::Leader | Mode::Follower | Mode::Observer);
        if !has_served || view.hold.is_some() || view.connections.is_empty() {
            return;
        }

        view.hold = Some(Hold {
            since,
            mode,
            epoch: view.epoch,
            overdue: None,
            has_truncated: false,
            has_found_leader: false,
            has_failed_again: false,
        });
        view.last_began = Some(self.now);

        if view
            .connections
            .values()
            .any(|(session, _)| self.ledger.has_stale_write(h, *session))
        {
            self.count("holds with a stale write");
        }
    }

    fn end_hold(&mut self, h: usize) {
        let was_holding = self.is_holding(h);
        let Some(hold) = self.holds[h].hold.take().filter(|_| was_holding) else {
            return;
        };

        let view = &self.holds[h];
        let kinds = [
            ("holds kept", true),
            ("holds kept by a former leader", hold.mode == Mode::Leader),
            ("holds kept by an observer", hold.mode == Mode::Observer),
            (
                "holds kept in the same epoch",
                view.leaderless.is_none() && hold.epoch == view.epoch,
            ),
            ("holds kept through a truncation", hold.has_truncated),
            ("holds kept through a second failure", hold.has_failed_again),
            (
                "holds kept with a local session",
                view.connections
                    .values()
                    .any(|(session, _)| self.is_local(*session)),
            ),
        ];

        kinds
            .into_iter()
            .filter(|(_, applies)| *applies)
            .for_each(|(name, _)| self.count(name));
    }

    /// Runs after a tick. The first late tick may have read the clock before the process was
    /// paused.
    pub(super) fn check_hold_time(&mut self, h: usize) {
        let now = self.millis(h);
        let HoldView {
            hold: Some(hold),
            connections,
            ..
        } = &mut self.holds[h]
        else {
            return;
        };

        let held = now - hold.since;
        let is_overdue = |timeout: Millis| held > Millis(timeout.0 / 4).min(HOLD_MAX);
        if let Some((session, timeout)) = hold.overdue.and_then(|conn| connections.get(&conn)) {
            let text = format!(
                "server {} has held the connection of session {session} for {} ms; the timeout is \
                 {} ms",
                h + 1,
                held.0,
                timeout.0
            );
            return self.fail("HoldBounded", text);
        }

        hold.overdue = connections
            .iter()
            .find(|(_, (_, timeout))| is_overdue(*timeout))
            .map(|(conn, _)| *conn);
    }
}

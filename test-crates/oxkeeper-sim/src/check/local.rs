//! LocalSession: a local session is served only by the server that opened it, and lasts for its
//! timeout, no more or less.

use super::Checks;
use crate::swarm::USUAL_SYNC_LIMIT_MAX;
use oxkeeper_replica::CloseReason;
use oxkeeper_types::{ConnId, Millis, SessionId};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(super) struct LocalSessions {
    /// Sessions whose createSession was proposed or forwarded.
    pub global: BTreeSet<SessionId>,
    /// The server of each session that began as a local one.
    homes: BTreeMap<SessionId, usize>,
}

/// One server's connections with local sessions, and their timeouts.
pub(super) type LocalConnections = BTreeMap<ConnId, (SessionId, Millis)>;

impl Checks {
    pub fn is_local(&self, session: SessionId) -> bool {
        self.local
            .as_ref()
            .is_some_and(|local| !local.global.contains(&session))
    }

    pub fn on_session_proposed(&mut self, session: SessionId) {
        if let Some(local) = &mut self.local {
            self.counts.session_upgrades += u64::from(local.global.insert(session));
        }
    }

    pub fn on_local_established(
        &mut self,
        h: usize,
        conn: ConnId,
        session: SessionId,
        timeout: Millis,
    ) {
        let Some(local) = self
            .local
            .as_mut()
            .filter(|local| !local.global.contains(&session))
        else {
            return;
        };

        let home = *local.homes.entry(session).or_insert(h);
        self.counts.local_sessions = local.homes.len() as u64;
        if home != h {
            self.fail(
                "LocalSession",
                format!(
                    "server {} serves local session {session} of {}",
                    h + 1,
                    home + 1
                ),
            );
        }

        self.record_activity(h, session);
        self.session_views[h].local.insert(conn, (session, timeout));
    }

    /// `reason` is `None` if the replica did not close the connection itself.
    pub fn on_connection_closed(&mut self, h: usize, conn: ConnId, reason: Option<CloseReason>) {
        match self.holds[h].connections.remove(&conn) {
            Some((session, _)) if reason == Some(CloseReason::NotServing) => {
                self.on_service_ended(h, session)
            }
            Some(_) => {}
            None => self.holds[h].closed.extend([conn]),
        }

        let Some((session, timeout)) = self.session_views[h].local.remove(&conn) else {
            return;
        };

        let silence = self.silence(h, session);
        if reason == Some(CloseReason::SessionExpired)
            && self.is_local(session)
            && silence < timeout
        {
            let text = format!(
                "server {} expires {session} after {} of {} ms",
                h + 1,
                silence.0,
                timeout.0
            );
            self.fail("LocalSession", text);
        }
    }

    /// The server has processed a tick.
    pub(super) fn check_local_expiry(&mut self, h: usize) {
        let slack =
            Millis(self.tick.0 * (2 * self.sync_limit.min(USUAL_SYNC_LIMIT_MAX.into()) + 10));
        let mut sessions = self.session_views[h]
            .local
            .values()
            .copied()
            .filter(|(session, _)| self.is_local(*session));

        if let Some((session, _)) =
            sessions.find(|(session, timeout)| self.silence(h, *session) > *timeout + slack)
        {
            self.fail(
                "LocalSession",
                format!(
                    "server {} does not expire the silent session {session}",
                    h + 1
                ),
            );
        }
    }
}

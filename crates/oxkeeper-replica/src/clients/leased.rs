//! What session leases mean for this server's connections.
//!
//! Local sessions are exempt: they own no ephemeral nodes, and could not move to another server.

use super::Clients;
use crate::interface::leadership::FailoverEvent;
use crate::interface::lease_io::{ServerLease, serving_time};
use crate::interface::output::{CloseReason, Mode};
use crate::interface::step::Step;
use crate::session::timing::Timing;
use oxkeeper_proto::internal::lease::LONG_AGO;
use oxkeeper_types::{ConnId, Millis, SessionId};
use std::collections::BTreeSet;

impl Clients {
    pub(crate) fn lease(&self) -> ServerLease {
        self.lease
    }

    pub(crate) fn set_lease(&mut self, cx: &mut Step, lease: ServerLease) {
        if std::mem::replace(&mut self.lease, lease) != lease {
            cx.signals.leases.server = Some(lease);
        }
    }

    /// Gives a handshake its first lease. Returns false if its client must try another server.
    pub(super) fn lease_handshake(
        &mut self,
        cx: &mut Step,
        conn: ConnId,
        resumed: Option<SessionId>,
        timeout: Millis,
    ) -> bool {
        let now = cx.now.monotonic;
        let is_local = resumed.map_or(self.sessions.has_local(), |session| {
            self.sessions.is_local(session)
        });
        if is_local || matches!(self.mode, Mode::Standalone | Mode::ReadOnly) {
            return true;
        }

        // Any other handshake gets its response only after a quorum has confirmed the leader.
        let responds_at_once = resumed.is_some() && self.is_primary() && !self.keeps_connections;
        let would_respond_unleased = responds_at_once && !self.lease.covers(now, timeout);
        if self.lease.evicts(now, timeout) || would_respond_unleased {
            // The client is alive, and may know no other server.
            if let Some(session) = resumed {
                self.sessions.touch_global(session, now);
                self.sessions.record_activity(session, now);
            }
            return false;
        }

        start_lease(cx, conn, timeout);
        true
    }

    /// On a learner with a new link: ends every connection's lease, because the leader knows
    /// nothing of those from earlier links. Each one's next request waits for a report.
    pub(crate) fn begin_reporting(&mut self, cx: &mut Step) {
        self.sessions.unconfirmed.get_or_insert_default().restart();

        for connected in self.sessions.connected() {
            cx.signals
                .leases
                .connections
                .insert(connected.conn, LONG_AGO);
        }
    }

    /// Renews the leases of the connections whose activity was in the report `number`.
    pub(crate) fn confirm_activity(&mut self, cx: &mut Step, number: i64, timing: Timing) {
        let Some(unconfirmed) = &mut self.sessions.unconfirmed else {
            return;
        };

        for (session, active_at) in unconfirmed.confirm(number) {
            if let Some(live) = self.sessions.global().get(session)
                && let Some(conn) = live.conn()
            {
                cx.signals
                    .leases
                    .connections
                    .insert(conn, active_at + timing.idle_time(live.timeout));
            }
        }
    }

    /// Closes the connections whose clients need the rest of their timeout to find another server.
    pub(crate) fn evict_unleased(&mut self, cx: &mut Step) {
        let established = self
            .sessions
            .connected()
            .into_iter()
            .map(|connected| (connected.conn, connected.timeout));
        let waiting = self
            .handshakes(&self.forwarded)
            .into_iter()
            .map(|(_, handshake)| (handshake.conn, handshake.timeout));
        let overdue = established
            .chain(waiting)
            .filter(|(_, timeout)| self.lease.evicts(cx.now.monotonic, *timeout));
        let evicted = BTreeSet::from_iter(overdue.map(|(conn, _)| conn));

        for &conn in &evicted {
            self.on_disconnected(conn);
            cx.out.close(conn, CloseReason::NotServing);
        }

        if !evicted.is_empty() {
            cx.signals.failover_events.push(FailoverEvent::Evicted {
                connections: evicted.len(),
            });
        }
    }
}

/// Gives a connection its first lease. The leader is about to create or renew the session, which
/// covers this much without any report.
pub(super) fn start_lease(cx: &mut Step, conn: ConnId, timeout: Millis) {
    cx.signals
        .leases
        .connections
        .insert(conn, cx.now.monotonic + serving_time(timeout));
}

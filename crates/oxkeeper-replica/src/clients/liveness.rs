//! Session activity and expiry, and what the leases mean for them.

use super::{Clients, OwnWrite, Upstream, is_replicated};
use crate::interface::input::Now;
use crate::interface::output::CloseReason;
use crate::interface::step::Step;
use crate::session::Speaker;
use crate::session::connect::timeout_ms;
use crate::session::long_leases::LongLeases;
use bytes::Bytes;
use oxkeeper_proto::quorum::SessionTouch;
use oxkeeper_tree::Tree;
use oxkeeper_types::{Millis, OpCode, SessionId};
use oxkeeper_zab::LinkId;
use std::collections::BTreeSet;

impl Clients {
    /// Renews a session. A learner also notes the activity for its next PING response and report.
    pub(crate) fn touch(&mut self, session: SessionId, now: Now) {
        self.sessions.touch(session, now.monotonic);
        if !self.is_primary()
            && let Some(live) = self.sessions.global().get(session)
        {
            self.touched.insert(session, live.timeout);
            self.sessions.record_activity(session, now.monotonic);
        }
    }

    /// Renews the sessions of a learner that cannot report them, because it gets no PING.
    pub(crate) fn touch_sessions_of(&mut self, cx: &Step, link: LinkId) {
        for (session, timeout) in cx.tree.sessions().iter() {
            if self.sessions.is_reported(session) {
                continue;
            }

            let speaker = self.sessions.open(session).and_then(|live| live.speaker);
            if self.is_primary() && speaker == Some(Speaker::Learner(link)) {
                self.touch(session, cx.now);
            } else if self.observer_of(session) == Some(link) {
                self.touch_relayed(session, timeout);
            }
        }
    }

    /// The active sessions, for a learner's response to a PING.
    pub(crate) fn take_touched(&mut self, tree: &Tree, now: Now) -> Vec<SessionTouch> {
        self.touch_unobserved(tree, now);
        let touched = std::mem::take(&mut self.touched).into_iter();
        touched
            .map(|(session, timeout)| SessionTouch {
                session,
                timeout_ms: timeout_ms(timeout),
            })
            .collect()
    }

    /// Nothing expires during a hold, because a held handshake may be about to resume a session.
    pub(crate) fn expires_global(&self) -> bool {
        self.is_primary() && !self.is_holding()
    }

    /// Ends the local sessions that have expired, and returns the global ones, for which the
    /// primary proposes a closeSession.
    pub(crate) fn expire(&mut self, cx: &mut Step) -> Vec<SessionId> {
        if self.is_holding() {
            self.close_overdue(cx.now, cx.out);
            return Vec::new();
        }

        self.touch_unobserved(cx.tree, cx.now);
        let local = self.sessions.expire_local(cx.now.monotonic);
        for session in &local {
            self.sessions
                .end(*session, CloseReason::SessionExpired, cx.out);
        }

        let global = if self.is_primary() && self.has_long_lease {
            self.sessions.expire_global(cx.now.monotonic)
        } else {
            Vec::new()
        };

        self.counters.sessions_expired += (local.len() + global.len()) as u64;
        cx.signals.sessions_expired += local.len() + global.len();
        global
    }

    /// Ends a session ahead of its timeout. Returns the closeSession if this server must propose
    /// it.
    pub(crate) fn kill(
        &mut self,
        cx: &mut Step,
        session: SessionId,
        upstream: Option<Upstream>,
    ) -> Option<OwnWrite> {
        if self.is_holding() {
            return None;
        }

        let close = OwnWrite::new(session, OpCode::CloseSession, Bytes::new());
        let upstream = self.forwards_to(upstream);
        if self.is_local(session) {
            self.sessions
                .end(session, CloseReason::SessionExpired, cx.out);
            return None;
        }

        // Every leader accepts a closeSession from any of its learners.
        if let Some(upstream) = upstream
            && is_replicated(cx.tree, session)
        {
            self.forward_own(upstream, close, cx.out);
            return None;
        }

        let must_propose = self.is_primary() && self.sessions.open(session).is_some();
        must_propose.then_some(close)
    }

    pub(crate) fn next_deadline(&self) -> Option<Millis> {
        if self.is_holding() {
            return self.next_suspension_deadline();
        }

        let global = self
            .sessions
            .next_global_deadline()
            .filter(|_| self.is_primary() && self.has_long_lease);
        [
            global,
            self.sessions.next_local_deadline(),
            self.sessions.long_leases.next_end(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    // Long leases

    /// False from the end of this server's own long lease until it is renewed or the role ends.
    pub(crate) fn has_long_lease(&self) -> bool {
        self.has_long_lease
    }

    /// When the lease ends, closes all connections so that their clients move. When a leader's
    /// lease returns, renews all sessions, because it cannot know which were active meanwhile.
    pub(crate) fn set_has_long_lease(&mut self, cx: &mut Step, has_long_lease: bool) {
        self.has_long_lease = has_long_lease;
        if !has_long_lease {
            let handshakes = self
                .forwarded
                .revalidations()
                .map(|(_, handshake)| handshake.conn);
            for conn in BTreeSet::from_iter(self.sessions.conns().chain(handshakes)) {
                self.on_disconnected(conn);
                cx.out.close(conn, CloseReason::NotServing);
            }
        } else if self.is_primary() {
            for (session, _) in cx.tree.sessions().iter() {
                self.touch(session, cx.now);
            }
        }
    }

    pub(crate) fn long_leases(&self) -> &LongLeases {
        &self.sessions.long_leases
    }

    /// Any change may let a postponed session expire, so these become due again.
    pub(crate) fn long_leases_mut(&mut self) -> &mut LongLeases {
        self.sessions.review_postponed();
        &mut self.sessions.long_leases
    }

    /// On a new leader: no existing session expires before `end`, or before it has had a full
    /// timeout after that.
    pub(crate) fn inherit_sessions(&mut self, tree: &Tree, end: Millis) {
        self.sessions
            .long_leases
            .inherit(tree.sessions().iter().map(|(session, _)| session), end);
    }

    /// Renews the sessions whose activity this server cannot have seen: those of connections that
    /// wait to be established, and those of a silent learner whose long lease has just ended.
    fn touch_unobserved(&mut self, tree: &Tree, now: Now) {
        self.touch_waiting(now);

        for session in self.sessions.long_leases.take_ended(now.monotonic) {
            if self.is_primary() {
                self.touch(session, now);
            } else if let Some(timeout) = tree.sessions().get(session) {
                // An observer master has the leader renew it.
                self.touched.insert(session, timeout);
            }
        }
    }
}

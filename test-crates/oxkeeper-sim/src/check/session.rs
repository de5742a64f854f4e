//! SessionExpiry: sessions expire neither early nor much too late. There is one rule for each point
//! of view.
//!
//! 1. A *leader or standalone server* expires a session after a timeout without activity, by its
//!    own clock and counted from when it began to track sessions. While it has a quorum, it may be
//!    late only by tick rounding, or by the lease of a learner that has stopped reporting. Neither
//!    depends on `syncLimit`.
//! 2. A *learner* reports every active session in its next PING response. This also holds in every
//!    run.
//! 3. A *client* that got a response keeps its session for the timeout after it sent the request,
//!    less the activity that a partitioned learner can fail to report. This depends on real time,
//!    and is checked only if [`crate::fault::times_are_kept`].

use super::Checks;
use crate::host::Running;
use crate::machine::observation::SessionActivity;
use crate::model::is_refused;
use bytes::Bytes;
use oxkeeper_proto::quorum::{Packet, Revalidate, SessionTouch};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_replica::Event;
use oxkeeper_replica::transfer::is_transfer_packet;
use oxkeeper_types::limits::TOUCH_DELAY_MS_MAX;
use oxkeeper_types::{ConnId, ErrorCode, Millis, SessionId, Zxid};
use oxkeeper_zab::Event as ZabEvent;
use std::collections::{BTreeMap, BTreeSet};

impl SessionActivity {
    pub fn of(input: &Event) -> Option<SessionActivity> {
        let Event::Peer(ZabEvent::Packet { packet, .. }) = input else {
            return match input {
                Event::Touched(sessions) => Some(SessionActivity::OfClients(sessions.clone())),
                Event::Submit(request) => Some(SessionActivity::OfClients(vec![request.session])),
                Event::Disconnected { conn } => Some(SessionActivity::Disconnected(*conn)),
                Event::Tick => Some(SessionActivity::Tick),
                Event::Connect { conn, request } => {
                    Some(SessionActivity::Handshake(request.session, Some(*conn)))
                }
                _ => None,
            };
        };

        match packet {
            Packet::Request { .. } if is_transfer_packet(packet) => None,
            Packet::Request { request, .. } => {
                Some(SessionActivity::OfLearner(vec![request.session]))
            }
            Packet::Revalidate(Revalidate::Ask { session, .. }) => {
                Some(SessionActivity::Handshake(*session, None))
            }
            Packet::Ping {
                touched: Some(touched),
                ..
            } => Some(SessionActivity::OfLearner(
                touched.iter().map(|touch| touch.session).collect(),
            )),
            _ => None,
        }
    }
}

/// A session's last activity, by the server's clock.
#[derive(Clone, Copy, Default, Debug)]
struct LastActivity {
    /// Activity that must count.
    certain: Option<Millis>,
    /// Activity that may count.
    possible: Option<Millis>,
}

/// One server's view of the sessions, by its own clock.
#[derive(Default)]
pub(super) struct SessionView {
    /// Since when it has tracked expiry, if it does.
    pub(super) tracking_since: Option<Millis>,
    heard: BTreeMap<SessionId, LastActivity>,
    pub(super) leases: super::lease::LeaseView,
    /// The handshakes that wait for this server, as in [`SessionActivity::Handshake`].
    ///
    /// Each may count as activity until the leader accepts it, whether it waits for a commit or for
    /// a confirmation of leadership. Its client's pings are not read meanwhile, so the leader
    /// cannot tell whether the client has left. One that is still there relies on the response, so
    /// ToldBeforeExpiry requires the renewal.
    handshakes: Vec<(SessionId, Option<ConnId>)>,
    /// Sessions whose close it has proposed.
    closing: BTreeSet<SessionId>,
    /// The current step is a tick.
    has_ticked: bool,
    next_check_at: Millis,
    /// Sessions established in the current role, or kept into it. Late activity from earlier
    /// connections does not count.
    served: BTreeSet<SessionId>,
    /// On a learner: each session's first activity that it has not reported to the leader.
    pub(super) unreported: BTreeMap<SessionId, Millis>,
    pub(super) local: super::local::LocalConnections,
}

impl SessionView {
    pub(super) fn allow_renewal(&mut self, session: SessionId, at: Millis) {
        let heard = self.heard.entry(session).or_default();
        heard.possible = heard.possible.max(Some(at));
    }

    /// Ends the oldest such handshake, which may have renewed its session until now.
    fn end_handshake(
        &mut self,
        now: Millis,
        matches: impl Fn(&(SessionId, Option<ConnId>)) -> bool,
    ) {
        if let Some(at) = self.handshakes.iter().position(matches) {
            let (session, _) = self.handshakes.remove(at);
            self.allow_renewal(session, now);
        }
    }
}

impl Checks {
    pub(super) fn millis(&self, h: usize) -> Millis {
        self.clocks[h].now(self.now).monotonic
    }

    /// A server starts or stops tracking expiry. Every global session gets a full timeout from now.
    /// The rules still apply to the connections that it keeps.
    pub(super) fn set_tracks_sessions(&mut self, h: usize, keeps: bool) {
        let now = self.millis(h);
        let connections = &self.holds[h].connections;
        let SessionView {
            mut local,
            mut heard,
            ..
        } = std::mem::take(&mut self.session_views[h]);

        local.retain(|conn, _| connections.contains_key(conn));
        heard.retain(|session, _| local.values().any(|(kept, _)| kept == session));
        let served = connections.values().map(|(session, _)| *session).collect();

        self.session_views[h] = SessionView {
            tracking_since: keeps.then_some(now),
            local,
            heard,
            served,
            ..SessionView::default()
        };
    }

    /// A session is alive until its transactions are applied, because a handshake may wait for
    /// them.
    pub(crate) fn allow_renewals_by_txns(&mut self, h: usize, after: Zxid, through: Zxid) {
        if self.session_views[h].tracking_since.is_none() || through <= after {
            return;
        }

        let now = self.millis(h);
        for (_, broadcast) in self.broadcast.range(Zxid(after.0 + 1)..=through) {
            if let Some(id) = broadcast.txn.first_chunk().filter(|_| broadcast.by == h) {
                self.session_views[h].allow_renewal(SessionId(i64::from_be_bytes(*id)), now);
            }
        }
    }

    pub(crate) fn has_expired(&self, session: SessionId) -> bool {
        self.expired.contains(&session)
    }

    /// Whether the server is due to check for expiry.
    pub(crate) fn has_ticked(&self, h: usize) -> bool {
        let view = &self.session_views[h];
        view.has_ticked && view.tracking_since.is_some()
    }

    /// A client has opened or resumed a session on this server.
    pub fn on_client_connected(&mut self, server: usize, session: SessionId) {
        let before = self.homes.insert(session, server);
        self.counts.moves += u64::from(before.is_some_and(|before| before != server));
    }

    /// A server accepts a client's session, which promises it a full timeout.
    pub fn on_established(&mut self, h: usize, conn: ConnId, session: SessionId) {
        self.end_handshake_of(h, conn);
        self.on_session_activity(h, SessionActivity::Resumed(session));
        self.session_views[h].served.insert(session);
    }

    fn end_handshake_of(&mut self, h: usize, conn: ConnId) {
        let now = self.millis(h);
        self.session_views[h].end_handshake(now, |(_, waiting)| *waiting == Some(conn));
    }

    /// A leader accepts a learner's handshake. It may have renewed the session while the handshake
    /// waited.
    pub(super) fn on_revalidated(&mut self, h: usize, session: SessionId) {
        let now = self.millis(h);
        self.session_views[h].end_handshake(now, |waiting| *waiting == (session, None));
        self.on_session_activity(h, SessionActivity::Resumed(session));
    }

    /// FIFO client order: a session's writes are committed in the order of submission, across
    /// servers.
    pub(super) fn check_session_order(&mut self, entry: &TxnEntry) {
        let session = entry.header.session;
        let xid = entry.header.cxid;
        if xid <= 0 || is_refused(&entry.txn) {
            return;
        }

        let was_closed_before = self
            .model
            .closed
            .get(&session)
            .is_some_and(|closed| *closed < entry.header.zxid);
        if was_closed_before
            && !matches!(entry.txn, Txn::CloseSession { .. })
            && !self.is_local(session)
        {
            self.fail(
                "SessionOrder",
                format!(
                    "session {session} writes at {} after its end",
                    entry.header.zxid
                ),
            );
        }

        let before = self.last_xids.insert(session, xid).unwrap_or(0);
        if xid <= before {
            let text = format!(
                "request {xid} of session {session} is committed after {before}, at {}",
                entry.header.zxid
            );
            self.fail("SessionOrder", text);
        }
    }

    pub fn on_session_activity(&mut self, h: usize, activity: SessionActivity) {
        let now = self.millis(h);
        match activity {
            SessionActivity::OfClients(sessions) => {
                for session in sessions {
                    self.record_activity(h, session);
                    if self.session_views[h].served.contains(&session) && !self.is_local(session) {
                        self.session_views[h]
                            .unreported
                            .entry(session)
                            .or_insert(now);
                    }
                }
            }
            SessionActivity::OfLearner(sessions) => {
                for session in sessions {
                    // Only its own connection keeps a local session alive.
                    if !self.is_local(session) {
                        self.record_activity(h, session);
                    }
                }
            }
            SessionActivity::Handshake(session, conn) => {
                if !self.is_local(session) {
                    self.session_views[h].handshakes.push((session, conn));
                }

                match conn {
                    Some(_) => self.on_session_activity(h, SessionActivity::Resumed(session)),
                    None => self.on_session_activity(h, SessionActivity::OfLearner(vec![session])),
                }
            }
            SessionActivity::Disconnected(conn) => {
                self.end_handshake_of(h, conn);
                self.on_connection_closed(h, conn, None);
            }
            SessionActivity::Tick => self.session_views[h].has_ticked = true,
            SessionActivity::Resumed(session) => {
                self.session_views[h]
                    .heard
                    .entry(session)
                    .or_default()
                    .possible = Some(now)
            }
        }
    }

    pub(super) fn silence(&self, h: usize, session: SessionId) -> Millis {
        let now = self.millis(h);
        now - self.session_views[h]
            .heard
            .get(&session)
            .and_then(|heard| heard.certain)
            .unwrap_or(now)
    }

    pub(super) fn record_activity(&mut self, h: usize, session: SessionId) {
        let now = Some(self.millis(h));
        self.session_views[h].heard.insert(
            session,
            LastActivity {
                certain: now,
                possible: now,
            },
        );
    }

    /// A leader or standalone server has created a transaction. An xid of 0 means that no client
    /// requested it.
    pub(super) fn on_broadcast(&mut self, h: usize, txn: &Bytes) {
        let Ok(TxnEntry { header, txn, .. }) = TxnEntry::read(txn) else {
            return;
        };

        let session = header.session;
        let now = self.millis(h);
        self.session_views[h].leases.is_exhausted = Some(header.zxid.counter()) == self.counter_max;

        match txn {
            Txn::CloseSession { .. } => {
                if header.cxid == 0 {
                    self.on_expired(h, session, now);
                }
                self.session_views[h].closing.insert(session);
            }
            // The timeout starts later, when the transaction is applied.
            Txn::CreateSession { .. } => {
                self.session_views[h]
                    .heard
                    .entry(session)
                    .or_default()
                    .certain = Some(now);
                self.on_session_proposed(session);
            }
            // A request from the session's previous connection is not activity.
            Txn::Error { code } if code == ErrorCode::SessionMoved.number() => {}
            _ => self.record_activity(h, session),
        }
    }

    fn on_expired(&mut self, h: usize, session: SessionId, now: Millis) {
        let view = &self.session_views[h];
        let (Some(&timeout), Some(since)) =
            (self.model.sessions.get(&session), view.tracking_since)
        else {
            return;
        };

        let heard = view
            .heard
            .get(&session)
            .and_then(|heard| heard.certain)
            .map_or(since, |heard| heard.max(since));
        self.counts.expiries += 1;
        self.check_expiry_quorum(h, session, heard + timeout);

        if now - heard < timeout {
            let text = format!(
                "server {} ends session {session} {} ms after its last activity, by its own \
                 clock; the timeout is {} ms",
                h + 1,
                (now - heard).0,
                timeout.0
            );
            self.fail("SessionExpiry", text);
        }
    }

    /// Runs after each step. At most twice per tick, checks that overdue sessions have been closed.
    ///
    /// A dead session must expire within its timeout plus one tick, counted from the election or
    /// from the last activity that reached the leader, unless `held_until` is later. Both bounds
    /// allow 200 ms for batching.
    ///
    /// Live sessions must survive an outage, so no expiry is required until the leader has had
    /// recent reports from a quorum for two grace periods. A report is recent for one grace period.
    pub fn check_session_expiry(&mut self, h: usize, running: &Running) {
        if !std::mem::take(&mut self.session_views[h].has_ticked) {
            return;
        }

        self.check_hold_time(h);
        self.check_local_expiry(h);

        let now = self.millis(h);
        let tick = self.tick;
        // A deposed leader does not know its successor's sessions.
        let leads = !self.is_ensemble || self.last_leader() == Some(h);
        let grace = self.grace();
        let view = &self.session_views[h];

        // After an outage, the leader waits for the other learners' reports.
        let has_reports = view
            .leases
            .blocked_at
            .is_none_or(|at| now > at + grace + grace);
        let may_expire = leads && has_reports && !view.leases.is_exhausted;
        let Some(since) = view
            .tracking_since
            .filter(|_| may_expire && now >= view.next_check_at)
        else {
            return;
        };

        self.allow_renewals_by_txns(h, running.applied.0, Zxid(i64::MAX));
        let view = &mut self.session_views[h];
        view.next_check_at = now + grace;
        for (session, _) in view.handshakes.clone() {
            view.allow_renewal(session, now);
        }

        let slack = Millis(2 * TOUCH_DELAY_MS_MAX);
        let mut overdue = None;
        let applied = |session: &SessionId| {
            self.created
                .get(session)
                .is_some_and(|(_, zxid)| *zxid <= running.applied.0)
        };

        for (session, timeout) in self
            .model
            .sessions
            .iter()
            .filter(|(session, _)| applied(session))
        {
            let session = *session;
            let timeout = *timeout;
            let heard = *view
                .heard
                .entry(session)
                .or_default()
                .possible
                .get_or_insert(now);

            let is_due =
                now > heard.max(since) + timeout + tick + slack && !view.closing.contains(&session);
            if is_due
                && view
                    .leases
                    .held_until(session, timeout, grace)
                    .is_none_or(|until| now > until + slack)
            {
                overdue = overdue.max(Some((session, now - heard.max(since), timeout)));
            }
        }

        if let Some((session, silent, timeout)) = overdue {
            let text = format!(
                "server {} keeps session {session}, which has been idle for {} ms; the timeout is \
                 {} ms",
                h + 1,
                silent.0,
                timeout.0
            );
            self.fail("SessionExpiry", text);
        }
    }

    /// A server that has stopped serving a session need not report input that it never responded
    /// to.
    pub(super) fn on_service_ended(&mut self, h: usize, session: SessionId) {
        self.session_views[h].served.remove(&session);
        self.session_views[h].unreported.remove(&session);
    }

    /// A learner responds to a PING.
    pub(super) fn on_sessions_reported(&mut self, h: usize, touched: &[SessionTouch]) {
        let now = self.millis(h);
        let view = &mut self.session_views[h];
        for touch in touched {
            self.counts.sessions_reported +=
                u64::from(view.unreported.remove(&touch.session).is_some());
        }

        let due = |heard: Millis| now - heard > Millis(2 * TOUCH_DELAY_MS_MAX);
        let forgotten: Vec<SessionId> = view
            .unreported
            .iter()
            .filter(|(_, at)| due(**at))
            .map(|(s, _)| *s)
            .collect();

        for session in forgotten {
            self.session_views[h].unreported.remove(&session);
            if self.model.sessions.contains_key(&session) {
                let text = format!(
                    "server {} does not report the active session {session} to its leader",
                    h + 1
                );
                self.fail("SessionExpiry", text);
            }
        }
    }

    /// A request sent at `asked_at` got a response, so the server saw activity then or later. The
    /// slack covers activity that a learner fails to report while it serves without its leader.
    pub fn session_is_alive(&mut self, session: SessionId, timeout_ms: i32, submitted_at: u64) {
        if let Some(slack) = self.expiry_slack_us {
            let lease_us = (timeout_ms as u64 / 6 + 2 * TOUCH_DELAY_MS_MAX as u64) * 1000;
            let slack = if self.is_mixed || self.has_faulty_peers {
                slack
            } else {
                slack.min(lease_us)
            };
            let until =
                (submitted_at + timeout_ms as u64 * 10 * self.expiry_percent).saturating_sub(slack);

            match self.alive.get_mut(&session) {
                Some(known) => *known = known.map(|known| until.max(known)),
                None if self.model.closed.contains_key(&session) => {}
                None => drop(self.alive.insert(session, Some(until))),
            }
        }
    }

    /// Its client is about to close it.
    pub fn session_may_end(&mut self, session: SessionId) {
        self.alive.insert(session, None);
    }

    /// A session's close is committed.
    pub(super) fn on_session_closed(&mut self, session: SessionId, is_expiry: bool) {
        if is_expiry && self.expired.insert(session) {
            self.unchecked_expiries.push(session);
        }

        if let Some(until) = self
            .alive
            .remove(&session)
            .flatten()
            .filter(|until| *until > self.now)
        {
            let text = format!(
                "session {session} ended {} ms too early",
                (until - self.now) / 1000
            );
            self.fail("SessionExpiry", text);
        }
    }
}

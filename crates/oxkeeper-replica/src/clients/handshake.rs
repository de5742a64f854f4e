//! Opens and resumes sessions.

use super::forwarded::Handshake;
use super::sessions::Connected;
use super::{Clients, OwnWrite, Upstream, is_replicated};
use crate::interface::input::Now;
use crate::interface::options::Options;
use crate::interface::output::{CloseReason, Control, Mode, Outputs};
use crate::interface::step::Step;
use crate::pipeline::flight::{Flight, Origin};
use crate::session::Speaker;
use crate::session::connect::{self, Verdict, timeout_ms};
use oxkeeper_proto::client::{ConnectRequest, ConnectResponse};
use oxkeeper_proto::jute::Writer;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_types::{ConnId, SessionId, Zxid};

/// What the primary must do for a connect request.
#[derive(Debug)]
pub(crate) enum Admission {
    CreateSession(OwnWrite),
    MoveRecord {
        session: SessionId,
        origin: Origin,
    },
    /// Without move records, only a confirmation round shows that no later leader has a write of
    /// the session.
    Confirmation {
        session: SessionId,
        handshake: Handshake,
    },
}

impl Clients {
    /// Returns what the primary must propose, if anything. This server has everything through
    /// `last`.
    pub(crate) fn on_connect(
        &mut self,
        cx: &mut Step,
        options: &Options,
        (conn, request): (ConnId, &ConnectRequest),
        (last, flight): (Zxid, &mut Flight),
        upstream: Option<Upstream>,
    ) -> Option<Admission> {
        let read_only = request.read_only;
        let reason = match self.mode {
            Mode::Looking => CloseReason::NotServing,
            _ if !self.has_long_lease => CloseReason::NotServing,
            Mode::Leader if !options.leader_serves => CloseReason::NotServing,
            Mode::ReadOnly if read_only != Some(true) => CloseReason::ReadOnlyServer,
            _ => match connect::decide(&self.passwords, options, request, last) {
                Verdict::New { timeout } if !self.lease_handshake(cx, conn, None, timeout) => {
                    CloseReason::NotServing
                }
                Verdict::Resume { session, timeout }
                    if !self.lease_handshake(cx, conn, Some(session), timeout) =>
                {
                    CloseReason::NotServing
                }
                Verdict::New { timeout } => {
                    let write = self.create(
                        cx,
                        Handshake {
                            conn,
                            timeout,
                            read_only,
                        },
                        upstream,
                    );
                    return write.map(Admission::CreateSession);
                }
                Verdict::Resume { session, timeout } => {
                    return self.resume_session(
                        cx,
                        session,
                        Handshake {
                            conn,
                            timeout,
                            read_only,
                        },
                        flight,
                        upstream,
                    );
                }
                Verdict::Refuse => {
                    self.refuse(conn, read_only, cx.out);
                    return None;
                }
                Verdict::ClientAhead { client, server } => {
                    CloseReason::ClientAhead { client, server }
                }
            },
        };
        cx.out.close(conn, reason);
        None
    }

    fn create(
        &mut self,
        cx: &mut Step,
        handshake: Handshake,
        upstream: Option<Upstream>,
    ) -> Option<OwnWrite> {
        let Handshake {
            conn,
            timeout,
            read_only,
        } = handshake;
        let session = self.ids.take();
        self.counters.sessions_created += 1;
        if self.mode == Mode::ReadOnly {
            // No other server learns of this session, and it ends with its connection.
            self.attach(session, handshake, Zxid::ZERO, cx.now, cx.out);
            self.establish(session, handshake, cx.out);
        } else if self.sessions.has_local() {
            self.sessions
                .open_local(conn, session, timeout, cx.now.monotonic);
            self.establish(session, handshake, cx.out);
        } else {
            self.sessions.reserve(conn, session);
            let origin = Origin::Handshake {
                conn,
                session,
                timeout,
                read_only,
            };
            let write = OwnWrite::create_session(session, timeout);
            let Some(upstream) = self.forwards_to(upstream) else {
                return Some(OwnWrite { origin, ..write });
            };
            self.forwarded.push_write(session, origin);
            self.forward_own(upstream, write, cx.out);
        }
        None
    }

    fn resume_session(
        &mut self,
        cx: &mut Step,
        session: SessionId,
        handshake: Handshake,
        flight: &mut Flight,
        upstream: Option<Upstream>,
    ) -> Option<Admission> {
        self.close_responded(self.forwarded.revalidations_of(session, usize::MAX), cx.out);
        if let Some(upstream) = self
            .forwards_to(upstream)
            .filter(|_| !self.sessions.is_local(session))
        {
            // Unread requests of the old connection must not follow the revalidation. They could be
            // applied after newer ones that the client has sent through another server.
            self.sessions.supersede(session, handshake.conn, cx.out);
            self.forwarded.push_revalidation(session, handshake);
            let request = Revalidate::Ask {
                session,
                timeout_ms: timeout_ms(handshake.timeout),
            };
            self.send_to_leader(upstream, Packet::Revalidate(request), cx.out);
        } else if self.mode == Mode::ReadOnly && is_replicated(cx.tree, session) {
            // Only a leader knows whether it is alive (ZooKeeper's
            // `ReadOnlyZooKeeperServer.validateSession`).
            cx.out.close(handshake.conn, CloseReason::SessionOfEnsemble);
        } else if self.mode == Mode::ReadOnly || !self.sessions.is_open(session) {
            self.refuse(handshake.conn, handshake.read_only, cx.out);
        } else if self.keeps_connections && !self.sessions.is_local(session) {
            // The session has no owner until its move record commits.
            let Handshake {
                conn,
                timeout,
                read_only,
            } = handshake;
            self.sessions.supersede(session, conn, cx.out);
            self.sessions
                .assign(session, timeout, Some(Speaker::Ended), cx.now.monotonic);
            self.forwarded.push_revalidation(session, handshake);
            return Some(Admission::MoveRecord {
                session,
                origin: Origin::Handshake {
                    conn,
                    session,
                    timeout,
                    read_only,
                },
            });
        } else {
            self.attach(session, handshake, Zxid::ZERO, cx.now, cx.out);
            if self.mode == Mode::Leader && !self.sessions.is_local(session) {
                return Some(Admission::Confirmation { session, handshake });
            }
            self.establish_in_order(
                session,
                handshake,
                flight.last_write_of(session),
                None,
                cx.out,
            );
        }
        None
    }

    /// The leader's response follows the commit of this connection's move record, if it logs one.
    pub(crate) fn on_revalidated(
        &mut self,
        cx: &mut Step,
        session: SessionId,
        is_valid: bool,
        flight: &mut Flight,
    ) {
        match self.forwarded.pop_revalidation(session) {
            Some(handshake) if is_valid => {
                self.attach(session, handshake, flight.released(), cx.now, cx.out);
                self.establish_in_order(
                    session,
                    handshake,
                    flight.last_write_of(session),
                    None,
                    cx.out,
                );
            }
            Some(Handshake {
                conn, read_only, ..
            }) => self.refuse(conn, read_only, cx.out),
            None => {}
        }
    }

    /// On the leader: the move record `zxid` of one of its own connections has committed.
    pub(super) fn on_own_move(
        &mut self,
        session: SessionId,
        zxid: Zxid,
        now: Now,
        out: &mut Outputs,
    ) {
        let Some(handshake) = self.forwarded.pop_revalidation(session) else {
            return;
        };
        match self.sessions.open(session).map(|live| live.speaker) {
            None => self.refuse(handshake.conn, handshake.read_only, out),
            Some(Some(Speaker::Learner(_))) => out.close(handshake.conn, CloseReason::SessionMoved),
            Some(_) => {
                self.attach(session, handshake, zxid, now, out);
                self.establish(session, handshake, out);
            }
        }
    }

    fn attach(
        &mut self,
        session: SessionId,
        handshake: Handshake,
        resumed_at: Zxid,
        now: Now,
        out: &mut Outputs,
    ) {
        self.counters.sessions_resumed += 1;
        let Handshake { conn, timeout, .. } = handshake;
        self.sessions.attach(
            Connected {
                session,
                conn,
                timeout,
            },
            resumed_at,
            now.monotonic,
            out,
        );
    }

    /// Lets the connection's requests proceed.
    pub(super) fn establish(
        &mut self,
        session: SessionId,
        handshake: Handshake,
        out: &mut Outputs,
    ) {
        let Handshake { conn, timeout, .. } = handshake;
        self.respond_to_handshake(session, handshake, out);
        self.resumptions.responded.remove(&conn);
        out.controls.push(Control::Established {
            conn,
            session,
            timeout,
        });
    }

    /// Accepts the handshake, unless it already has its response.
    pub(super) fn respond_to_handshake(
        &mut self,
        session: SessionId,
        Handshake {
            conn,
            timeout,
            read_only,
        }: Handshake,
        out: &mut Outputs,
    ) {
        if !self.resumptions.responded.insert(conn) {
            return;
        }
        let mut response =
            connect::accepted(session, timeout, read_only, self.mode == Mode::ReadOnly);
        response.password = self.passwords.issue(session);
        out.send(conn, true, |b| response.write(&mut Writer::new(b)));
    }

    fn refuse(&mut self, conn: ConnId, read_only: Option<bool>, out: &mut Outputs) {
        self.counters.handshakes_refused += 1;
        if !self.resumptions.responded.remove(&conn) {
            out.send(conn, true, |b| {
                ConnectResponse::refused(read_only).write(&mut Writer::new(b))
            });
        }
        out.close(conn, CloseReason::ConnectRefused);
    }
}

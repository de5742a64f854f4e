//! Connects session resumption and leases to the quorum packets.

use super::Ensemble;
use super::fences::Revalidation;
use crate::clients::{Clients, Handshake};
use crate::ensemble::extension::SendMessage;
use crate::interface::output::CloseReason;
use crate::interface::step::Step;
use crate::pipeline::flight::Origin;
use crate::service::Service;
use crate::session::Speaker;
use oxkeeper_proto::extension::capability::LEASES;
use oxkeeper_proto::extension::message::Message;
use oxkeeper_proto::internal::SESSION_LEASES;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_types::{Millis, SessionId, Zxid};
use oxkeeper_zab::{Event, LinkId};
use std::collections::BTreeSet;

/// How long a handshake waits for a commit before it gets its response ahead of it.
const HANDSHAKE_WAIT: Millis = Millis(200);

/// In place of a round of leadership confirmation, for a response that waits only for commits.
pub(super) const NO_ROUND: u64 = 0;

/// On the leader: a handshake that waits for the commit of `zxid` and for confirmation round
/// `round`.
#[derive(Clone, Copy, Debug)]
pub(super) struct WaitingHandshake {
    pub due: Millis,
    session: SessionId,
    zxid: Zxid,
    round: u64,
}

impl Ensemble {
    /// On the leader: a client wants to resume its session on the learner at `link`.
    pub(super) fn on_revalidate(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        session: SessionId,
        timeout: Millis,
    ) {
        self.fences.supersede(session, Some(link));
        let revalidation = Revalidation {
            session,
            timeout,
            is_superseded: false,
        };

        let keeps_order = self.consensus.zab().has_observer_masters();
        if self.fences.hold(link, revalidation, keeps_order) {
            let sessions = service.clients.sessions_mut();
            sessions.touch_global(session, cx.now.monotonic);
        } else {
            self.revalidate(cx, service, link, revalidation);
        }
    }

    /// On the leader: a client resumes its session on one of this server's connections.
    pub(crate) fn on_own_resumption(&mut self, session: SessionId) {
        self.fences.supersede(session, None);
    }

    /// Shows a learner's request or PING response to the [fences](super::fences), and processes the
    /// REVALIDATEs that it lets through.
    #[cold]
    pub(super) fn review_fences(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        packet: &Packet,
    ) {
        // A PING overtakes the requests that wait for a leader transfer.
        let is_in_order = !service.clients.held().has_learner_packets();
        let released = match packet {
            Packet::Request { request, auth } => {
                self.fences
                    .on_request(link, request.session, request.body.len(), auth)
            }
            Packet::Ping { .. } if is_in_order => self.fences.on_ping(link, cx.now.monotonic),
            _ => return,
        };

        for revalidation in released {
            if self.consensus.serves_learner(link) {
                self.revalidate(cx, service, link, revalidation);
            } else {
                self.relay_revalidation(cx, service, link, revalidation);
            }
        }
    }

    pub(super) fn probe_fenced_links(&mut self, cx: &mut Step, service: &mut Service) {
        let consensus = &self.consensus;
        let unanswered = |link| {
            let is_open = consensus.serves_learner(link) || consensus.zab().serves_observer(link);
            is_open.then(|| consensus.zab().unanswered_pings(link))
        };
        if !self.fences.take_probe(cx.now.monotonic, unanswered) {
            return;
        }

        if self.consensus.is_leading() {
            self.confirm_leadership(cx, service);
        } else {
            self.drive(cx, service, Event::PingObservers);
        }
    }

    /// Makes the learner the session's owner if the session is alive, and responds.
    ///
    /// Responses keep their order, because observer masters match them by it. If the epoch has no
    /// zxid left, the leader steps down and the request is dropped.
    fn revalidate(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        Revalidation {
            session,
            timeout,
            is_superseded,
        }: Revalidation,
    ) {
        let valid = service.clients.sessions().open(session).is_some();
        let learner = Some(Speaker::Learner(link));

        // The client may have moved on while a fence held this request back.
        let is_newest = valid && !is_superseded;
        if is_newest {
            let sessions = service.clients.sessions_mut();
            sessions.assign(session, timeout, learner, cx.now.monotonic);
        }

        let response = Revalidate::Answer { session, valid };
        let round = if self.failover.logs_moves() && is_newest {
            // The commit of the move record follows all earlier writes of the session.
            self.record_move(cx, service, session, Origin::Elsewhere)
                .then_some(NO_ROUND)
        } else if self.failover.logs_moves() {
            // A refusal logs nothing, but must not overtake the responses that wait.
            self.next_zxid(cx, service).map(|_| NO_ROUND)
        } else if self.consensus.supports(link, LEASES) {
            // An observer does not know which of the session's writes are proposed, and a later
            // leader may have some.
            let round = self.confirm_leadership(cx, service);
            let last = service.flight.last_prepared();
            round.inspect(|round| {
                self.note_waiting_handshake(cx.now.monotonic, session, last, *round)
            })
        } else {
            // A learner without leases gets its response at once, as from ZooKeeper.
            return cx.out.send_packet(link, Packet::Revalidate(response));
        };

        if let Some(round) = round {
            service.flight.push_revalidation(link, response, round);
            super::send_syncs(service.flight.released(), &mut service.flight, cx.out);
        }
    }

    /// On a leader that logs no move records: a session has resumed on one of its own connections.
    pub(crate) fn confirm_resumption(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        session: SessionId,
        handshake: Handshake,
    ) {
        let Some(round) = self.confirm_leadership(cx, service) else {
            service.clients.on_disconnected(handshake.conn);
            return cx.out.close(handshake.conn, CloseReason::NotServing);
        };

        let round = Some(round).filter(|round| !service.flight.is_confirmed(*round));
        service.clients.establish_in_order(
            session,
            handshake,
            service.flight.last_write_of(session),
            round,
            cx.out,
        );
    }

    pub(super) fn note_waiting_handshake(
        &mut self,
        now: Millis,
        session: SessionId,
        zxid: Zxid,
        round: u64,
    ) {
        self.handshakes.push_back(WaitingHandshake {
            due: now + HANDSHAKE_WAIT,
            session,
            zxid,
            round,
        });
    }

    /// Renews the sessions of handshakes that have waited for [`HANDSHAKE_WAIT`], and lets them
    /// have their responses early. This repeats until the wait ends, so that resuming clients
    /// neither time out nor lose their sessions while the disks stall.
    pub(super) fn respond_to_waiting_handshakes(&mut self, cx: &mut Step, service: &mut Service) {
        let now = cx.now.monotonic;
        let clients = &mut service.clients;
        let mut renewed = BTreeSet::new();

        while let Some(&WaitingHandshake {
            session,
            zxid,
            round,
            ..
        }) = self.handshakes.front().filter(|first| first.due <= now)
        {
            self.handshakes.pop_front();
            let Some(live) = clients.sessions().open(session).copied() else {
                continue;
            };

            let is_complete =
                zxid <= service.flight.released() && service.flight.is_confirmed(round);
            if is_complete || !renewed.insert(session) {
                continue;
            }

            clients.touch(session, cx.now);
            match live.speaker {
                // The client would trust a response for longer than a later leader keeps its
                // session.
                _ if !clients.lease().covers(now, live.timeout) => {}
                Some(Speaker::Learner(link))
                    if self.consensus.serves_learner(link)
                        && self.consensus.supports(link, LEASES) =>
                {
                    let count = service.flight.revalidations(link, session);
                    Message::SessionAlive { session, count }.send(link, cx.out);
                }
                _ => clients.on_session_alive(session, usize::MAX, cx.out),
            }

            self.note_waiting_handshake(now, session, zxid, round);
        }
    }

    /// On the leader: pings the learners at once if an expiry has just been postponed for the
    /// reports of long leases.
    pub(crate) fn request_reports(&mut self, cx: &mut Step, service: &mut Service) {
        if service.clients.sessions_mut().take_report_request() {
            self.confirm_leadership(cx, service);
        }
    }

    /// Handles the messages that [`LEASES`] announces. Returns false if the peer's role does not
    /// allow this one.
    pub(super) fn on_lease_message(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        link: LinkId,
        message: Message,
    ) -> bool {
        let zab = self.consensus.zab();
        let clients = &mut service.clients;
        let from_leader = zab.leader_link() == Some(link);

        match message {
            Message::Renew { sent, reported }
                if self.consensus.serves_learner(link) || zab.serves_observer(link) =>
            {
                self.on_renew(cx, clients, link, sent, reported);
            }
            Message::Joined(observer) if self.consensus.serves_learner(link) => {
                clients.long_leases_mut().on_observer_joined(link);
                self.long_lease.on_joined(observer);
            }
            Message::Grant { end, sent } if from_leader => {
                self.long_lease.on_grant(cx, clients, end, sent)
            }
            Message::Remaining(listed) if self.consensus.serves_learner(link) => {
                clients
                    .sessions_mut()
                    .take_over(link, &listed, cx.now.monotonic);
            }
            Message::SessionAlive { .. } if from_leader && clients.relays_mixed_revalidations() => {
                // The leader's count does not show which sender's handshakes it has ordered.
            }
            Message::SessionAlive { session, count } if from_leader => {
                match clients.observer_of(session) {
                    Some(observer)
                        if zab.serves_observer(observer)
                            && self.consensus.supports(observer, LEASES) =>
                    {
                        message.send(observer, cx.out);
                    }
                    _ => clients.on_session_alive(session, count, cx.out),
                }
            }
            Message::StillFollowing(after) if zab.has_link(link) && !from_leader => {
                self.drive(cx, service, Event::StillFollows { link, after });
            }
            // The link may have closed since.
            _ => return !zab.has_link(link) && !zab.has_observer_link(link),
        }
        true
    }

    /// On a leader or an observer master: grants a long lease to the learner on `link`.
    fn on_renew(
        &mut self,
        cx: &mut Step,
        clients: &mut Clients,
        link: LinkId,
        sent: Millis,
        reported: Millis,
    ) {
        let zab = self.consensus.zab();

        // An observer master passes on its own long lease, so it must hold one from the leader.
        if let Some(leader) = zab.leader_link()
            && !clients.long_leases().has_holder(link)
        {
            self.long_lease.begin_renewing(cx, leader);
            let observers = zab.report().learners;
            if let Some(observer) = observers.iter().find(|observer| observer.link == link) {
                Message::Joined(observer.server).send(leader, cx.out);
            }
        }

        self.long_lease.review(cx, &self.consensus, clients);
        self.long_lease
            .grant(cx, clients, link, zab.learner_of(link), sent, reported);

        // A learner with session leases requests a long lease only for its observers.
        if self.consensus.supports(link, SESSION_LEASES) {
            clients.long_leases_mut().on_observer_joined(link);
        }
    }
}

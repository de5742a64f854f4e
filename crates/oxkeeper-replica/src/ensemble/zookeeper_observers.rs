//! On an observer master: does for a ZooKeeper observer what the leader does for a ZooKeeper learner
//! of its own. The leader sees only the master, so it can neither bound that observer's writes nor
//! [fence](super::fences) its sessions.
//!
//! The requests cannot wait in their socket, because the PING responses that keep the observer's
//! other sessions alive are behind them.

use super::Ensemble;
use super::fences::Revalidation;
use crate::interface::step::Step;
use crate::service::Service;
use crate::session::connect::timeout_ms;
use oxkeeper_proto::extension::capability::DISK_SPACE;
use oxkeeper_proto::quorum::{Forwarded, Packet, Revalidate};
use oxkeeper_types::{Id, Millis, OpCode, SessionId};
use oxkeeper_zab::LinkId;

impl Ensemble {
    /// Sees an observer's packet before it is relayed, and may replace it. Returns false if it must
    /// wait.
    pub(super) fn admit_to_relay(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        observer: LinkId,
        packet: &mut Packet,
    ) -> bool {
        if !self.is_zookeeper(observer) {
            return true;
        }

        match packet {
            Packet::Request { request, auth } => {
                self.admit_request(cx, service, observer, request, auth);
                true
            }
            Packet::Revalidate(Revalidate::Ask {
                session,
                timeout_ms,
            }) => {
                let revalidation = Revalidation {
                    session: *session,
                    timeout: Millis((*timeout_ms).into()),
                    owner: None,
                };
                !self.hold_revalidation(cx, service, observer, revalidation)
            }
            _ => true,
        }
    }

    fn is_zookeeper(&self, observer: LinkId) -> bool {
        !self.consensus.supports(observer, DISK_SPACE)
    }

    fn admit_request(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        observer: LinkId,
        request: &mut Forwarded,
        auth: &[Id],
    ) {
        let op = match OpCode::from_number(request.op) {
            Some(OpCode::CreateSession | OpCode::CloseSession) => return,
            Some(op) if op.is_write() => op,
            _ => return,
        };

        let followers = self.zab().ensemble().voters().count().saturating_sub(1);
        if !service.is_relay_overrun_by(op, request, auth, followers) {
            return service.clients.note_unproposed(op, request, auth);
        }

        cx.signals.overrun_by = Some(request.session);
        service.clients.reject_relayed(observer, request);
        self.fence_observer(cx, service, request.session);
    }

    fn hold_revalidation(
        &mut self,
        cx: &Step,
        service: &mut Service,
        observer: LinkId,
        revalidation: Revalidation,
    ) -> bool {
        let Revalidation {
            session, timeout, ..
        } = revalidation;

        // The leader may have denied one of those writes already.
        if service.clients.unproposed().weight_of(session) > 0 {
            self.fence_observer(cx, service, session);
        }

        let is_held = self.fences.hold(observer, revalidation, false);
        if is_held {
            service.clients.touch_relayed(session, timeout);
        }
        is_held
    }

    /// Fences the session if a ZooKeeper observer has it.
    #[cold]
    pub(super) fn fence_observer(&mut self, cx: &Step, service: &Service, session: SessionId) {
        let observer = service.clients.observer_of(session);
        let Some(observer) = observer.filter(|link| self.is_zookeeper(*link)) else {
            return;
        };

        let zab = self.consensus.zab();
        self.fences.raise(observer, session, |link, session| {
            // A local session that has just been upgraded is not in the tree yet.
            let is_alive = cx.tree.sessions().get(session).is_some()
                || service.clients.observer_of(session).is_some();
            zab.has_observer_link(link) && is_alive
        });
    }

    /// Relays a REVALIDATE whose fence has been lifted.
    pub(super) fn relay_revalidation(
        &self,
        cx: &mut Step,
        service: &mut Service,
        observer: LinkId,
        revalidation: Revalidation,
    ) {
        let zab = self.zab();
        if let Some(leader) = zab.leader_link().filter(|_| zab.serves_observer(observer)) {
            let ask = Packet::Revalidate(Revalidate::Ask {
                session: revalidation.session,
                timeout_ms: timeout_ms(revalidation.timeout),
            });
            service
                .clients
                .relay_request(observer, leader, &ask, cx.out);
        }
    }
}

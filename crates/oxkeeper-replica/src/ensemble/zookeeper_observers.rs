//! On an observer master: lets the leader treat a ZooKeeper observer like a ZooKeeper learner of its
//! own.
//!
//! The master *marks* that observer's writes, because no window has admitted them. Their number cannot
//! be bounded by leaving them in the socket: the PING responses that keep the observer's other
//! sessions alive are behind them. If its own link to the leader is too slow for them, the master
//! drops the bodies for which it has no memory, and the leader denies those writes.
//!
//! Only the master can see when the observer's queue is empty, so it keeps the
//! [fence](super::fences) after a denial. A REVALIDATE also waits for the proposals of its session's
//! earlier writes, any of which may be a denial.

use super::Ensemble;
use super::fences::{self, Revalidation};
use crate::interface::footprint::held_size;
use crate::interface::step::Step;
use crate::service::Service;
use crate::service::shortage::{DROPPED, is_denial};
use crate::service::write_load::{QUEUED_BYTES, WriteLoad, small_weight};
use crate::session::connect::timeout_ms;
use bytes::Bytes;
use oxkeeper_proto::extension::capability::DISK_SPACE;
use oxkeeper_proto::internal::MARKED_WRITES;
use oxkeeper_proto::quorum::{Forwarded, Packet, Revalidate};
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_types::{Id, Millis, OpCode, SessionId, Xid};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, VecDeque};

/// No authentication provider has this scheme, so a client cannot add it.
const MARK_SCHEME: &str = "oxkeeper-relay";

/// On the leader: a forwarded request's identities without the mark, if it has one.
#[inline]
pub(super) fn strip_mark(auth: &[Id]) -> Option<&[Id]> {
    let (last, identities) = auth.split_last()?;
    (last.scheme == MARK_SCHEME).then_some(identities)
}

/// The relayed writes whose proposals have not arrived yet.
#[derive(Debug, Default)]
pub(super) struct Unproposed {
    sessions: BTreeMap<SessionId, SessionWrites>,
    count: usize,
    /// Of their bodies.
    bytes: usize,
    small_bytes: usize,
}

#[derive(Debug, Default)]
struct SessionWrites {
    /// With their observers and sizes, oldest first. Never empty.
    writes: VecDeque<(LinkId, Xid, usize)>,
    bytes: usize,
    waiting: Vec<(LinkId, Revalidation)>,
}

impl SessionWrites {
    fn has_one_from(&self, observer: LinkId) -> bool {
        self.writes.iter().any(|(link, ..)| *link == observer)
    }
}

impl Unproposed {
    #[inline]
    pub(super) fn count(&self) -> usize {
        self.count
    }

    fn push(&mut self, observer: LinkId, session: SessionId, xid: Xid, bytes: usize) {
        let session = self.sessions.entry(session).or_default();
        session.writes.push_back((observer, xid, bytes));
        session.bytes += bytes;
        self.count += 1;
        self.bytes += bytes;
        self.small_bytes += small_weight(bytes, bytes);
    }

    fn bytes_of(&self, session: SessionId) -> usize {
        self.sessions.get(&session).map_or(0, |writes| writes.bytes)
    }

    /// Takes the REVALIDATE if it must wait.
    fn hold(&mut self, observer: LinkId, revalidation: Revalidation) -> bool {
        let session = self.sessions.get_mut(&revalidation.session);
        let Some(session) = session.filter(|session| session.has_one_from(observer)) else {
            return false;
        };

        session.waiting.push((observer, revalidation));
        true
    }

    /// Returns the observer that has sent the write, if any did.
    fn on_proposal(&mut self, session: SessionId, xid: Xid) -> Option<LinkId> {
        let session = self.sessions.get_mut(&session)?;
        let at = session.writes.iter().position(|write| write.1 == xid)?;
        let (observer, ..) = session.writes[at];

        // The leader proposes in order, so the earlier writes are not waiting either.
        for (.., bytes) in session.writes.drain(..=at) {
            session.bytes -= bytes;
            self.count -= 1;
            self.bytes -= bytes;
            self.small_bytes -= small_weight(bytes, bytes);
        }
        Some(observer)
    }

    /// Call this after [`Unproposed::on_proposal`] has found a write.
    fn take_released(&mut self, id: SessionId) -> Vec<(LinkId, Revalidation)> {
        let Some(session) = self.sessions.get_mut(&id) else {
            return Vec::new();
        };

        let (waiting, released) = std::mem::take(&mut session.waiting)
            .into_iter()
            .partition(|(observer, _)| session.has_one_from(*observer));
        session.waiting = waiting;
        if session.writes.is_empty() {
            self.sessions.remove(&id);
        }
        released
    }
}

impl Ensemble {
    /// Sees an observer's packet before it is relayed, and may mark it. Returns false if it must wait.
    pub(super) fn admit_to_relay(
        &mut self,
        now: Millis,
        service: &mut Service,
        observer: LinkId,
        leader: LinkId,
        packet: &mut Packet,
    ) -> bool {
        // A ZooKeeper leader denies nothing.
        let is_oxkeeper = |link| self.consensus.supports(link, DISK_SPACE);
        if is_oxkeeper(observer) || !is_oxkeeper(leader) {
            return true;
        }

        match *packet {
            Packet::Request {
                ref mut request,
                ref mut auth,
            } if is_write(request) => {
                if self.consensus.supports(leader, MARKED_WRITES) {
                    if self.must_drop(service, request, auth) {
                        request.op = OpCode::Delete.number();
                        request.body = Bytes::from_static(DROPPED);
                    }
                    let mark = Id::new(MARK_SCHEME, "");
                    *auth = auth.iter().cloned().chain([mark]).collect();
                }

                let Forwarded { session, xid, .. } = *request;
                self.unproposed
                    .push(observer, session, xid, request.body.len());
                true
            }
            Packet::Revalidate(Revalidate::Ask {
                session,
                timeout_ms,
            }) => {
                let timeout = Millis(timeout_ms.into());
                let revalidation = Revalidation {
                    session,
                    timeout,
                    is_superseded: false,
                };

                let is_held = self.unproposed.hold(observer, revalidation)
                    || self.fences.hold(observer, revalidation, false);
                if is_held {
                    service.clients.touch_relayed(session, timeout);
                }
                !is_held
            }
            // This server's reports, unlike its PINGs, do not wait for its disk.
            Packet::Ping { ref touched, .. } => {
                let sessions = service.clients.sessions_mut();
                for touch in touched.iter().flatten() {
                    sessions.record_activity(touch.session, now);
                }
                true
            }
            _ => true,
        }
    }

    fn must_drop(&self, service: &Service, request: &Forwarded, auth: &[Id]) -> bool {
        let session = request.session;
        let op = OpCode::from_number(request.op).expect("it is a write");
        let has_more_than = |bytes: usize| {
            let rest = bytes.checked_sub(self.unproposed.bytes_of(session));
            rest.is_none_or(|rest| service.flight.has_more_of(session, rest))
        };

        let load = self.write_load(service);
        load.exceeds_room() && load.stops(op, held_size(op, &request.body, auth), has_more_than)
    }

    /// Includes the relayed writes.
    pub(super) fn write_load(&self, service: &Service) -> WriteLoad {
        // A request is held once, unlike a transaction.
        let mut load = service.write_load();
        load.bytes += (self.unproposed.bytes / 2 + self.unproposed.count * QUEUED_BYTES) as u64;
        load.small_bytes += self.unproposed.small_bytes;
        load
    }

    /// Sees each transaction that the leader proposes.
    pub(super) fn on_relayed_proposal(
        &mut self,
        cx: &mut Step,
        service: &mut Service,
        TxnEntry { header, txn, .. }: &TxnEntry,
    ) {
        let session = header.session;
        let Some(observer) = self.unproposed.on_proposal(session, Xid(header.cxid)) else {
            return;
        };

        if is_denial(txn) {
            let zab = self.consensus.zab();
            let queued = fences::queued_max(service.settings.outstanding_limit, cx.tree);
            self.fences
                .raise(observer, session, queued, |link, session| {
                    // A local session that has just been upgraded is not in the tree yet.
                    let is_alive = cx.tree.sessions().get(session).is_some()
                        || service.clients.observer_of(session).is_some();
                    zab.has_observer_link(link) && is_alive
                });
        }

        for (observer, revalidation) in self.unproposed.take_released(session) {
            if !self.fences.hold(observer, revalidation, false) {
                self.relay_revalidation(cx, service, observer, revalidation);
            }
        }
    }

    /// Relays a REVALIDATE that has waited.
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

fn is_write(request: &Forwarded) -> bool {
    OpCode::from_number(request.op).is_some_and(OpCode::is_write)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revalidation_waits_for_the_writes_that_its_own_observer_has_sent() {
        let (session, home, other) = (SessionId(1), LinkId(1), LinkId(2));
        let revalidation = Revalidation {
            session,
            timeout: Millis(4000),
            is_superseded: false,
        };

        let mut unproposed = Unproposed::default();
        unproposed.push(home, session, Xid(1), 10);
        unproposed.push(home, session, Xid(2), 20);
        assert!(unproposed.hold(home, revalidation) && !unproposed.hold(other, revalidation));
        unproposed.push(other, session, Xid(4), 40);

        let steps = [3, 1, 2, 4].map(|xid| {
            let observer = unproposed.on_proposal(session, Xid(xid));
            (observer, unproposed.take_released(session).len())
        });
        assert_eq!(
            steps,
            [
                (None, 0),
                (Some(home), 0),
                (Some(home), 1),
                (Some(other), 0)
            ]
        );
        assert!(unproposed.sessions.is_empty() && unproposed.bytes == 0);
    }
}

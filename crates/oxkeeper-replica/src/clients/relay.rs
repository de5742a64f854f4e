//! An observer master's request path: the requests, revalidations and session activity of its
//! observers share its link to the leader.
//!
//! The leader sees all of them as one learner, so it cannot tell when a session moves between them.
//! The master tracks that itself. Otherwise a delayed write from a client's old connection could be
//! applied after newer ones.

use super::{Clients, Role};
use crate::interface::output::Outputs;
use bytes::Bytes;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::{ErrorCode, Millis, OpCode, SessionId, Xid};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The body of the delete that replaces a write of a moved session, because the sender waits for a
/// transaction. Its path is invalid, so it fails on any leader. An Oxkeeper leader recognises it
/// and reports `SessionMoved`.
pub(crate) const MOVED: &[u8] = b"\0\0\0\x0dsession moved\xff\xff\xff\xff";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Sender {
    OwnClient,
    Observer(LinkId),
}

/// An observer's write that went to the leader as [`MOVED`].
#[derive(Debug)]
struct ReplacedWrite {
    session: SessionId,
    xid: Xid,
    observer: LinkId,
}

#[derive(Debug, Default)]
pub(super) struct Relay {
    /// The leader responds to each kind in order.
    syncs: VecDeque<Sender>,
    /// Runs of one sender, with their lengths.
    revalidations: VecDeque<(Sender, usize)>,
    /// Where each session was last created or revalidated.
    owners: BTreeMap<SessionId, Sender>,
    /// Sessions known only from a pending revalidation. They may be local sessions, which cannot
    /// move.
    unconfirmed: BTreeSet<SessionId>,
    /// Observers' writes that were replaced and have no transaction yet.
    replaced: VecDeque<ReplacedWrite>,
    /// An observer that must not see the last proposal as the response to its request.
    misinformed: Option<LinkId>,
}

impl Relay {
    /// Records a packet for the leader. Returns its session if the packet was a stale write and has
    /// been replaced.
    pub(crate) fn record(&mut self, sender: Sender, packet: &mut Packet) -> Option<SessionId> {
        if let Packet::Revalidate(Revalidate::Ask { session, .. }) = packet {
            self.record_revalidation(sender, *session);
        }

        let Packet::Request { request, .. } = packet else {
            return None;
        };
        match OpCode::from_number(request.op)? {
            OpCode::Sync => self.syncs.push_back(sender),
            OpCode::CreateSession => {
                self.owners.insert(request.session, sender);
                self.unconfirmed.remove(&request.session);
            }
            OpCode::CloseSession => {}
            _ if self.has_moved_from(sender, request.session) => {
                request.op = OpCode::Delete.number();
                request.body = Bytes::from_static(MOVED);
                if let Sender::Observer(observer) = sender {
                    self.replaced.push_back(ReplacedWrite {
                        session: request.session,
                        xid: request.xid,
                        observer,
                    });
                }
                return Some(request.session);
            }
            _ => {}
        }
        None
    }

    fn record_revalidation(&mut self, sender: Sender, session: SessionId) {
        if self.owners.insert(session, sender).is_none() {
            self.unconfirmed.insert(session);
        }

        match self.revalidations.back_mut() {
            Some((last, count)) if *last == sender => *count += 1,
            _ => self.revalidations.push_back((sender, 1)),
        }
    }

    /// Whether the session is known to be global, and to have another owner than `sender`.
    fn has_moved_from(&self, sender: Sender, session: SessionId) -> bool {
        !self.unconfirmed.contains(&session)
            && self
                .owners
                .get(&session)
                .is_some_and(|owner| *owner != sender)
    }

    /// Forgets a session that closes, and checks how a replaced write has failed. A ZooKeeper
    /// leader reports the invalid path, an error that the client's own write did not cause.
    pub(crate) fn on_proposal(&mut self, TxnEntry { header, txn, .. }: &TxnEntry) {
        match *txn {
            Txn::CloseSession { .. } => drop(self.owners.remove(&header.session)),
            Txn::Error { code } => {
                let at = self.replaced.iter().position(|write| {
                    write.session == header.session && write.xid.0 == header.cxid
                });
                let is_accurate = [
                    ErrorCode::SessionMoved.number(),
                    ErrorCode::SessionExpired.number(),
                ]
                .contains(&code);
                let replaced = at.and_then(|at| self.replaced.remove(at));
                self.misinformed = replaced
                    .filter(|_| !is_accurate)
                    .map(|write| write.observer);
            }
            _ => {}
        }
    }

    pub(crate) fn take_misinformed(&mut self) -> Option<LinkId> {
        self.misinformed.take()
    }

    /// Records a session that was kept through a change of leader, unless its owner is known.
    pub(crate) fn adopt(&mut self, session: SessionId, owner: Sender) {
        self.owners.entry(session).or_insert(owner);
    }

    /// Returns the sender of the request that this packet of the leader responds to.
    pub(crate) fn on_response(&mut self, packet: &Packet) -> Option<Sender> {
        match packet {
            Packet::Sync { .. } => self.syncs.pop_front(),
            Packet::Revalidate(Revalidate::Answer { session, valid }) => {
                if self.unconfirmed.remove(session) && !valid {
                    self.owners.remove(session);
                }

                let (sender, count) = self.revalidations.pop_front()?;
                if count > 1 {
                    self.revalidations.push_front((sender, count - 1));
                }
                Some(sender)
            }
            _ => None,
        }
    }
}

impl Clients {
    /// Sees each transaction that the leader proposes. Returns an observer that must not receive
    /// it.
    pub(crate) fn relay_proposal(&mut self, entry: &TxnEntry) -> Option<LinkId> {
        self.relay.on_proposal(entry);
        self.relay.take_misinformed()
    }

    /// Has the leader renew an observer's session.
    pub(crate) fn touch_relayed(&mut self, session: SessionId, timeout: Millis) {
        self.touched.insert(session, timeout);
    }

    /// Passes an observer's request on to the leader. Returns false if the packet is for this
    /// server.
    pub(crate) fn relay_request(
        &mut self,
        observer: LinkId,
        leader: LinkId,
        packet: &Packet,
        out: &mut Outputs,
    ) -> bool {
        match packet {
            // The leader would attribute a control message to this server.
            Packet::Request { request, .. } if OpCode::from_number(request.op).is_none() => {
                return false;
            }
            // One of our own clients has had the session, so it is known to be global.
            Packet::Revalidate(Revalidate::Ask { session, .. })
                if self.sessions.global().get(*session).is_some() =>
            {
                self.relay.adopt(*session, Sender::OwnClient);
            }
            Packet::Request { .. } | Packet::Revalidate(Revalidate::Ask { .. }) => {}
            Packet::Ping {
                touched: Some(touched),
                ..
            } if self.role == Role::Learner => {
                self.touched.extend(
                    touched
                        .iter()
                        .map(|touch| (touch.session, Millis(touch.timeout_ms.into()))),
                );
                return false;
            }
            _ => return false,
        }

        // From now on, the observer may serve the session under its long lease.
        match packet {
            Packet::Revalidate(Revalidate::Ask { session, .. }) => {
                self.sessions.long_leases.hold(observer, *session)
            }
            Packet::Request { request, .. } if request.op == OpCode::CreateSession.number() => {
                self.sessions.long_leases.hold(observer, request.session)
            }
            _ => {}
        }

        let mut packet = packet.clone();
        self.relay.record(Sender::Observer(observer), &mut packet);
        out.send_packet(leader, packet);
        true
    }

    /// Sees an observer's claim, so that its writes are fenced from the moment that one of these
    /// sessions moves.
    pub(crate) fn relay_claim(&mut self, observer: LinkId, listed: &[(SessionId, Millis)]) {
        for (session, _) in listed {
            self.relay.adopt(*session, Sender::Observer(observer));
            self.sessions.long_leases.hold(observer, *session);
        }
    }

    /// Whether revalidations of several senders are in flight, so that the leader's count of them
    /// does not tell whose they are.
    pub(crate) fn relays_mixed_revalidations(&self) -> bool {
        self.relay.revalidations.len() > 1
    }

    /// The observer through which the session was last created or resumed, if any.
    pub(crate) fn observer_of(&self, session: SessionId) -> Option<LinkId> {
        let Some(Sender::Observer(link)) = self.relay.owners.get(&session) else {
            return None;
        };
        Some(*link)
    }

    /// Returns the observer whose request this packet of the leader responds to.
    pub(crate) fn relay_response(&mut self, packet: &Packet, out: &mut Outputs) -> Option<LinkId> {
        let sender = self.relay.on_response(packet);
        if let Packet::Revalidate(Revalidate::Answer {
            session,
            valid: false,
        }) = packet
        {
            self.sessions.long_leases.forget(*session);
        }

        // The old connection could otherwise outlive the relay's record through a leader transfer.
        if let Packet::Revalidate(Revalidate::Answer { session, .. }) = packet
            && self.observer_of(*session).is_some()
        {
            self.sessions.close_moved(&[*session], out);
        }

        let Some(Sender::Observer(link)) = sender else {
            return None;
        };
        Some(link)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::quorum::Forwarded;

    #[test]
    fn a_revalidation_elsewhere_fences_a_global_session_but_not_a_local_one() {
        let session = SessionId(7);
        let home = Sender::Observer(LinkId(1));
        let request = |op: OpCode| Packet::Request {
            request: Forwarded {
                session,
                xid: Xid(1),
                op: op.number(),
                body: Bytes::new(),
            },
            auth: [].into(),
        };
        for is_global in [false, true] {
            let mut relay = Relay::default();
            if is_global {
                relay.record(home, &mut request(OpCode::CreateSession));
            }
            relay.record(
                Sender::OwnClient,
                &mut Packet::Revalidate(Revalidate::Ask {
                    session,
                    timeout_ms: 1,
                }),
            );
            assert_eq!(
                relay.record(home, &mut request(OpCode::SetData)).is_some(),
                is_global
            );
        }
    }
}

//! An observer master's request path: the requests, revalidations and session activity of its observers share its link to the leader.
//!
//! The leader sees all of them as one learner, so it cannot tell when a session moves between them. The master tracks that itself.
//! Otherwise a delayed write from a client's old connection could be applied after newer ones.

use crate::input::Now;
use crate::output::{CloseReason, Control, Outputs};
use crate::replica::Replica;
use crate::state::State;
use bytes::Bytes;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::{ErrorCode, Millis, OpCode, SessionId, Xid};
use oxkeeper_zab::LinkId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The body of the delete that replaces a write of a moved session, because the sender waits for a transaction. Its path is
/// invalid, so it fails on any leader. An Oxkeeper leader recognises it and reports `SessionMoved`.
pub(super) const MOVED: &[u8] = b"\0\0\0\x0dsession moved\xff\xff\xff\xff";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sender {
    OwnClient,
    Observer(LinkId),
}

#[derive(Debug, Default)]
pub(crate) struct Relay {
    /// The leader responds to each kind in order.
    syncs: VecDeque<Sender>,
    revalidations: VecDeque<Sender>,
    /// Where each session was last created or revalidated.
    owners: BTreeMap<SessionId, Sender>,
    /// Sessions known only from a pending revalidation. They may be local sessions, which cannot move.
    unconfirmed: BTreeSet<SessionId>,
    /// Observers' writes that were replaced and have no transaction yet.
    replaced: VecDeque<(SessionId, Xid, LinkId)>,
    /// An observer that must not see the last proposal as the response to its request.
    misinformed: Option<LinkId>,
}

impl Relay {
    /// Records a packet for the leader. Returns its session if the packet was a stale write and has been replaced.
    fn record(&mut self, sender: Sender, packet: &mut Packet) -> Option<SessionId> {
        if let Packet::Revalidate(Revalidate::Ask { session, .. }) = packet {
            if self.owners.insert(*session, sender).is_none() {
                self.unconfirmed.insert(*session);
            }
            self.revalidations.push_back(sender);
        }
        let Packet::Request { request, .. } = packet else { return None };
        match OpCode::from_number(request.op)? {
            OpCode::Sync => self.syncs.push_back(sender),
            OpCode::CreateSession => {
                self.owners.insert(request.session, sender);
                self.unconfirmed.remove(&request.session);
            }
            OpCode::CloseSession => {}
            _ if self.unconfirmed.contains(&request.session) => {}
            _ if self.owners.get(&request.session).is_some_and(|owner| *owner != sender) => {
                (request.op, request.body) = (OpCode::Delete.number(), Bytes::from_static(MOVED));
                if let Sender::Observer(link) = sender {
                    self.replaced.push_back((request.session, request.xid, link));
                }
                return Some(request.session);
            }
            _ => {}
        }
        None
    }

    pub(crate) fn on_proposal(&mut self, TxnEntry { header, txn, .. }: &TxnEntry) {
        match *txn {
            Txn::CloseSession { .. } => drop(self.owners.remove(&header.session)),
            Txn::Error { code } => {
                let at = self.replaced.iter().position(|(id, xid, _)| (*id, xid.0) == (header.session, header.cxid));
                let is_true = [ErrorCode::SessionMoved.number(), ErrorCode::SessionExpired.number()].contains(&code);
                let replaced = at.and_then(|at| self.replaced.remove(at));
                self.misinformed = replaced.filter(|_| !is_true).map(|(_, _, link)| link);
            }
            _ => {}
        }
    }
}

impl Replica {
    /// Turns on `observerMasterPort`; see [`oxkeeper_zab::Zab::enable_observer_masters`]. A standalone server ignores it.
    pub fn enable_observer_masters(&mut self, retained_bytes: usize) {
        if let Some(ensemble) = &mut self.ensemble {
            ensemble.zab.enable_observer_masters(retained_bytes);
        }
    }

    /// Sends a REQUEST or REVALIDATE for one of this server's own clients.
    pub(crate) fn send_to_leader(&mut self, link: LinkId, mut packet: Packet, out: &mut Outputs) {
        let ensemble = self.peers();
        if ensemble.zab.is_observer_master()
            && let Some(moved) = ensemble.relay.record(Sender::OwnClient, &mut packet)
            && let Some(conn) = self.tracker.get(moved).and_then(|live| live.conn())
        {
            out.controls.push(Control::Close { conn, reason: CloseReason::SessionMoved });
        }
        out.send_packet(link, packet);
    }

    /// On an observer master: passes on a packet between an observer and the leader. Returns false if it is for this server.
    pub(super) fn relay(&mut self, state: &State, now: Now, link: LinkId, packet: &Packet, out: &mut Outputs) -> bool {
        if let Some(link) = self.peers().relay.misinformed.take() {
            let why = "it sent a write of a session that has moved, which this leader cannot report; it will reconnect";
            self.cut(state, now, link, why.into(), out);
        }
        let zab = &self.peers().zab;
        match zab.leader_link() {
            Some(leader) if leader == link => self.relay_response(packet, out),
            Some(leader) if zab.serves_observer(link) => self.relay_request(link, leader, packet, out),
            _ => false,
        }
    }

    fn relay_request(&mut self, observer: LinkId, leader: LinkId, packet: &Packet, out: &mut Outputs) -> bool {
        // After a leader transfer, this server's own global sessions are missing from `owners`.
        if let Packet::Revalidate(Revalidate::Ask { session, .. }) = packet
            && self.tracker.get(*session).is_some()
        {
            self.peers().relay.owners.entry(*session).or_insert(Sender::OwnClient);
        }
        let ensemble = self.peers();
        match packet {
            // The leader would attribute a control message to this server.
            Packet::Request { request, .. } if OpCode::from_number(request.op).is_none() => false,
            Packet::Request { .. } | Packet::Revalidate(Revalidate::Ask { .. }) => {
                let mut packet = packet.clone();
                ensemble.relay.record(Sender::Observer(observer), &mut packet);
                out.send_packet(leader, packet);
                true
            }
            Packet::Ping { touched: Some(touched), .. } => {
                touched.iter().for_each(|touch| ensemble.touched(touch.session, Millis(touch.timeout_ms.into())));
                false
            }
            _ => false,
        }
    }

    /// The commits that precede a SYNC have already been relayed, so it keeps its place among them.
    fn relay_response(&mut self, packet: &Packet, out: &mut Outputs) -> bool {
        let relay = &mut self.peers().relay;
        let sender = match packet {
            Packet::Sync { .. } => relay.syncs.pop_front(),
            Packet::Revalidate(Revalidate::Answer { session, valid }) => {
                if relay.unconfirmed.remove(session) && !valid {
                    relay.owners.remove(session);
                }
                let sender = relay.revalidations.pop_front();
                // The old connection could otherwise outlive `owners` through a leader transfer.
                if matches!(relay.owners.get(session), Some(Sender::Observer(_))) {
                    self.close_moved(&[*session], out);
                }
                sender
            }
            _ => None,
        };
        let Some(Sender::Observer(link)) = sender else { return false };
        if self.peers().zab.serves_observer(link) {
            out.send_packet(link, packet.clone());
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::quorum::Forwarded;

    #[test]
    fn a_revalidation_elsewhere_fences_a_global_session_but_not_a_local_one() {
        let (session, home) = (SessionId(7), Sender::Observer(LinkId(1)));
        let request = |op: OpCode| Packet::Request {
            request: Forwarded { session, xid: Xid(1), op: op.number(), body: Bytes::new() },
            auth: [].into(),
        };
        for is_global in [false, true] {
            let mut relay = Relay::default();
            if is_global {
                relay.record(home, &mut request(OpCode::CreateSession));
            }
            relay.record(Sender::OwnClient, &mut Packet::Revalidate(Revalidate::Ask { session, timeout_ms: 1 }));
            assert_eq!(relay.record(home, &mut request(OpCode::SetData)).is_some(), is_global);
        }
    }
}

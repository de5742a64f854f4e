//! LearnerOrder: the response order that a ZooKeeper learner relies on.
//!
//! Its `CommitProcessor` keeps the writes and syncs of all sessions in one queue
//! (`queuedWriteRequests`), and treats each COMMIT, INFORM and SYNC either as the response to the
//! head or as another server's write. A response that overtakes another is therefore misattributed,
//! and the server stalls for good when that request reaches the head. So each request must become
//! one transaction with its session and xid, or one SYNC, sent in request order. The rule is
//! checked for every learner, although Oxkeeper learners do not need it.

use super::Checks;
use crate::machine::observation::LearnerRequest;
use oxkeeper_proto::quorum::{Forwarded, Packet};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_replica::Event;
use oxkeeper_replica::transfer::is_transfer_packet;
use oxkeeper_types::persist::Persist;
use oxkeeper_types::{OpCode, SessionId, Xid, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::VecDeque;

/// A forwarded request that the leader has not responded to yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Awaited {
    Sync,
    Commit(Zxid),
    /// A write that an observer master has passed on, so its zxid is not known.
    Relayed(SessionId, Xid),
}

impl LearnerRequest {
    pub fn of(input: &Event) -> Option<LearnerRequest> {
        let Event::Peer(oxkeeper_zab::Event::Packet {
            link,
            packet: packet @ Packet::Request { request, .. },
        }) = input
        else {
            return None;
        };
        let Forwarded {
            session, xid, op, ..
        } = *request;

        (!is_transfer_packet(packet) && !oxkeeper_replica::space::is_space_packet(packet))
            .then_some(LearnerRequest {
                link: *link,
                session,
                xid,
                is_sync: op == OpCode::Sync.number(),
            })
    }

    pub fn link(&self) -> LinkId {
        self.link
    }
}

/// The relayed request in `queue` that `packet` responds to.
fn relayed(queue: &VecDeque<Awaited>, packet: &Packet) -> Option<Awaited> {
    let (Packet::Inform { txn, .. } | Packet::InformAndActivate { txn, .. }) = packet else {
        return None;
    };
    queue
        .iter()
        .find(|awaited| matches!(awaited, Awaited::Relayed(..)))?;

    let entry = TxnEntry::read(txn).ok()?;
    // An expiry has the same xid as the creation of its session.
    let is_expiry = entry.header.cxid == 0 && matches!(entry.txn, Txn::CloseSession { .. });
    (!is_expiry).then_some(Awaited::Relayed(
        entry.header.session,
        Xid(entry.header.cxid),
    ))
}

impl Checks {
    /// A leader has processed a learner's request, and has sent none of the resulting outputs yet.
    pub fn on_request(&mut self, h: usize, forwarded: &LearnerRequest, persists: &[Persist]) {
        if self.was_held(h, forwarded.link) {
            return;
        }

        let awaited = if forwarded.is_sync {
            Some(Awaited::Sync)
        } else {
            persists.iter().find_map(|request| match request {
                Persist::Append { zxid, txn } => {
                    let header = TxnEntry::read(txn).ok()?.header;
                    ((header.session, header.cxid) == (forwarded.session, forwarded.xid.0))
                        .then_some(Awaited::Commit(*zxid))
                }
                _ => None,
            })
        };

        match awaited {
            Some(awaited) => self
                .learner_queues
                .entry((h, forwarded.link))
                .or_default()
                .push_back(awaited),
            None => {
                let text = format!(
                    "request {} of session {} gets no transaction",
                    forwarded.xid.0, forwarded.session
                );
                self.fail("LearnerOrder", text);
            }
        }
    }

    /// An observer master has received an observer's request.
    pub fn on_relayed(&mut self, h: usize, forwarded: &LearnerRequest) {
        self.counts.requests_relayed += 1;
        let awaited = if forwarded.is_sync {
            Awaited::Sync
        } else {
            Awaited::Relayed(forwarded.session, forwarded.xid)
        };
        self.learner_queues
            .entry((h, forwarded.link))
            .or_default()
            .push_back(awaited);
    }

    /// A packet is sent on this link.
    pub fn on_learner_response(&mut self, h: usize, link: LinkId, packet: &Packet) {
        let response = match packet {
            Packet::Sync { .. } => Awaited::Sync,
            Packet::Commit { zxid }
            | Packet::CommitAndActivate { zxid, .. }
            | Packet::Inform { zxid, .. }
            | Packet::InformAndActivate { zxid, .. } => Awaited::Commit(*zxid),
            _ => return,
        };

        if self.was_held(h, link) {
            return;
        }

        let queue = self.learner_queues.entry((h, link)).or_default();
        let response = relayed(queue, packet).unwrap_or(response);
        if queue.front() == Some(&response) {
            queue.pop_front();
            self.counts.learner_responses += 1;
        } else if response == Awaited::Sync || queue.contains(&response) {
            let text = format!(
                "server {} sends {response:?} to a learner whose oldest request waits for {:?}",
                h + 1,
                queue.front()
            );
            self.fail("LearnerOrder", text);
        }
    }
}

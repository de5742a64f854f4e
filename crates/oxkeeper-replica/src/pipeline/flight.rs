//! The transactions between prep (on a learner, the proposal) and apply, in zxid order, and the syncs that wait between
//! them.

use super::prep::Prepared;
use crate::audit::Asked;
use crate::input::Submitted;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::{ConnId, ErrorCode, Millis, SessionId, Xid, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::VecDeque;

/// Every client since ZooKeeper 3.4 knows this code. `QuotaExceeded` would end the connection thread of kazoo before 2.10.
pub(crate) const NO_SPACE: ErrorCode = ErrorCode::NotReadOnly;

/// The xid of a move record. The protocol reserves it for watch events, so it matches no request.
pub(crate) const MOVE_XID: Xid = Xid(-1);

/// Whether the transaction records that a client has resumed its session on a new connection.
#[inline]
pub fn is_move_record(entry: &TxnEntry) -> bool {
    entry.header.cxid == MOVE_XID.0 && entry.txn == Txn::Error { code: ErrorCode::SessionMoved.number() }
}

/// The recipient of a transaction's result.
#[derive(Clone, Debug)]
pub enum Origin {
    /// A client's request. `asked` is set if auditing is enabled.
    Client { conn: ConnId, xid: Xid, asked: Option<Box<Asked>> },
    /// The connect request of a new session.
    Handshake { conn: ConnId, session: SessionId, timeout: Millis, read_only: Option<bool> },
    /// A client of the learner on this link, which sends the response.
    Learner(LinkId),
    /// No client of this server: session expiry, the reaper or, on a learner, another server's client.
    Elsewhere,
}

/// A transaction that waits to be committed.
#[derive(Debug)]
pub struct Proposed {
    pub prepared: Prepared,
    pub origin: Origin,
}

/// A sync of one of this server's clients, or a refused write that keeps its place like one.
#[derive(Debug)]
pub struct ClientSync {
    pub request: Submitted,
    /// The error to respond with.
    pub refused: Option<ErrorCode>,
}

impl ClientSync {
    /// A sync that the leader has confirmed. Any other request was forwarded as a sync for lack of space.
    pub(crate) fn answered(request: Submitted) -> ClientSync {
        let refused = (request.op != oxkeeper_types::OpCode::Sync).then_some(NO_SPACE);
        ClientSync { request, refused }
    }
}

/// A client's or a learner's sync. It waits for the transactions through `after`, and for confirmation round `confirm`.
#[derive(Debug)]
struct WaitingSync<T> {
    origin: T,
    after: Zxid,
    confirm: u64,
}

/// The next item to apply or respond to.
#[derive(Debug)]
pub enum Due {
    Txn(Proposed),
    Sync(ClientSync),
}

/// The queue of in-flight transactions and syncs. Committed items leave it in order.
#[derive(Debug)]
pub struct Flight {
    txns: VecDeque<Proposed>,
    /// Those of this server's clients, which get their response during apply.
    syncs: VecDeque<WaitingSync<ClientSync>>,
    /// On the leader only; see [`Flight::pop_learner_response`].
    learner_syncs: VecDeque<WaitingSync<(LinkId, Packet)>>,
    /// The zxid of the newest transaction pushed.
    last_prepared: Zxid,
    /// Transactions through this zxid may be applied: they are committed or, in an election, logged. Never decreases.
    released: Zxid,
    /// The zxid of the last transaction popped.
    applied: Zxid,
    /// The last confirmation round that completed; 0 if none is needed.
    confirmed: u64,
}

impl Flight {
    /// An empty queue for a tree at `last_processed`.
    pub fn new(last_processed: Zxid) -> Flight {
        Flight {
            txns: VecDeque::new(),
            syncs: VecDeque::new(),
            learner_syncs: VecDeque::new(),
            last_prepared: last_processed,
            released: last_processed,
            applied: last_processed,
            confirmed: 0,
        }
    }
    pub fn last_prepared(&self) -> Zxid {
        self.last_prepared
    }
    pub fn released(&self) -> Zxid {
        self.released
    }
    pub fn len(&self) -> usize {
        self.txns.len() + self.syncs.len() + self.learner_syncs.len()
    }
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
    /// A standalone server's next zxid. As in ZooKeeper, the counter carries into the epoch.
    pub fn next_zxid(&self) -> Zxid {
        Zxid(self.last_prepared.0 + 1)
    }
    #[inline]
    pub fn push(&mut self, proposed: Proposed) {
        let zxid = proposed.prepared.entry.header.zxid;
        assert!(zxid.follows(self.last_prepared), "{zxid} does not follow {}", self.last_prepared);
        self.last_prepared = zxid;
        self.txns.push_back(proposed);
    }
    /// Queues a client's sync after all transactions in flight and confirmation round `confirm`.
    pub fn push_sync(&mut self, sync: ClientSync, confirm: u64) {
        self.syncs.push_back(WaitingSync { origin: sync, after: self.last_prepared, confirm });
    }
    /// Queues a client's sync after the committed transactions, once the leader has responded to it.
    pub fn push_answered_sync(&mut self, request: Submitted) {
        let sync = ClientSync::answered(request);
        self.syncs.push_back(WaitingSync { origin: sync, after: self.released, confirm: 0 });
    }
    /// Queues a learner's sync after all transactions in flight and confirmation round `confirm`.
    pub fn push_learner_sync(&mut self, link: LinkId, confirm: u64) {
        let origin = (link, Packet::Sync { zxid: Zxid::ZERO });
        self.learner_syncs.push_back(WaitingSync { origin, after: self.last_prepared, confirm });
    }
    /// Queues the response to a REVALIDATE like a sync, after all transactions in flight and confirmation round `confirm`.
    pub(crate) fn push_revalidation(&mut self, link: LinkId, response: Revalidate, confirm: u64) {
        let origin = (link, Packet::Revalidate(response));
        self.learner_syncs.push_back(WaitingSync { origin, after: self.last_prepared, confirm });
    }
    /// The next SYNC or REVALIDATE that is due. `reached` is the zxid of the next or the last COMMIT sent. A SYNC follows
    /// the COMMITs of all earlier proposals and precedes those of later ones, because ZooKeeper's learners match both
    /// to their requests by order.
    pub(crate) fn pop_learner_response(&mut self, reached: Zxid) -> Option<(LinkId, Packet)> {
        let sync = self.learner_syncs.front()?;
        // A quorum acknowledged a later proposal after the sync arrived, which also confirms the leadership.
        let is_due = sync.after < reached || (sync.after <= self.released && sync.confirm <= self.confirmed);
        if is_due { self.learner_syncs.pop_front().map(|sync| sync.origin) } else { None }
    }
    /// The learners whose clients wait for the transactions that a commit through `zxid` newly commits.
    pub fn asked_by(&self, zxid: Zxid) -> impl Iterator<Item = LinkId> {
        let of = |proposed: &Proposed| proposed.prepared.entry.header.zxid;
        let from = self.txns.partition_point(|proposed| of(proposed) <= self.released);
        self.txns.range(from..).take_while(move |proposed| of(proposed) <= zxid).filter_map(|proposed| {
            match proposed.origin {
                Origin::Learner(link) => Some(link),
                _ => None,
            }
        })
    }
    pub(crate) fn transactions(&self) -> impl Iterator<Item = &Proposed> {
        self.txns.iter()
    }
    /// The session's last transaction that is not applied yet, apart from move records.
    pub(crate) fn last_write_of(&self, session: SessionId) -> Option<Zxid> {
        let mut entries = self.txns.iter().map(|proposed| &proposed.prepared.entry);
        let last = entries.rfind(|entry| entry.header.session == session && !is_move_record(entry));
        last.map(|entry| entry.header.zxid)
    }

    /// The sessions of the link's REVALIDATE responses that wait for a commit.
    pub(crate) fn revalidations(&self, link: LinkId) -> impl Iterator<Item = SessionId> {
        self.learner_syncs.iter().filter_map(move |sync| match sync.origin {
            (to, Packet::Revalidate(Revalidate::Answer { session, .. })) if to == link => Some(session),
            _ => None,
        })
    }

    /// The disk (or the quorum) has everything through `zxid`.
    pub fn release(&mut self, zxid: Zxid) {
        assert!(zxid <= self.last_prepared, "commit of {zxid} ahead of {}, the last one in flight", self.last_prepared);
        self.released = self.released.max(zxid);
    }
    /// On entering an election: releases all transactions, since they are logged, and drops their origins and all
    /// syncs.
    pub fn give_up(&mut self) {
        self.released = self.last_prepared;
        self.confirmed = 0;
        self.syncs.clear();
        self.learner_syncs.clear();
        self.txns.iter_mut().for_each(|proposed| proposed.origin = Origin::Elsewhere);
    }
    /// Records a completed confirmation round.
    pub fn confirm(&mut self, number: u64) {
        self.confirmed = self.confirmed.max(number);
    }
    pub(crate) fn is_confirmed(&self, round: u64) -> bool {
        round <= self.confirmed
    }
    /// Whether the oldest sync is next. No later transaction is applied before it.
    fn sync_is_due(&self) -> bool {
        let Some(sync) = self.syncs.front() else { return false };
        if sync.after > self.applied {
            return false;
        }
        // A later proposal that is committed was acknowledged by a quorum after the sync arrived, which also confirms
        // the leadership.
        let overtaken = self.txns.front().is_some_and(|next| next.prepared.entry.header.zxid <= self.released);
        sync.confirm <= self.confirmed || overtaken
    }
    pub fn has_due(&self) -> bool {
        self.due_txn().is_some() || self.sync_is_due()
    }
    /// What [`Flight::pop_due`] returns next, if that is a sync.
    pub(crate) fn due_sync(&self) -> Option<&ClientSync> {
        self.syncs.front().filter(|_| self.sync_is_due()).map(|sync| &sync.origin)
    }
    /// The oldest transaction, if it may be applied.
    pub(crate) fn due_txn(&self) -> Option<&Proposed> {
        self.txns.front().filter(|next| next.prepared.entry.header.zxid <= self.released)
    }
    /// The next item that may be applied or responded to.
    #[inline]
    pub fn pop_due(&mut self) -> Option<Due> {
        if self.sync_is_due() {
            return self.syncs.pop_front().map(|sync| Due::Sync(sync.origin));
        }
        let zxid = self.txns.front()?.prepared.entry.header.zxid;
        if zxid > self.released {
            return None;
        }
        self.applied = zxid;
        self.txns.pop_front().map(Due::Txn)
    }
}

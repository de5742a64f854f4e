//! The transactions between prep (on a learner, the proposal) and apply, in zxid order, and the
//! syncs that wait between them.
//!
//! A deposed leader would complete a sync with stale data. A sync therefore also waits for a
//! numbered *confirmation round*, in which a quorum shows that it still follows this leader.

use super::prep::Prepared;
use crate::interface::input::Submitted;
use crate::observability::audit::Asked;
use oxkeeper_proto::quorum::{Packet, Revalidate};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::{ConnId, ErrorCode, Millis, SessionId, Xid, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// Every client since ZooKeeper 3.4 knows this code. `QuotaExceeded` would end the connection
/// thread of kazoo before 2.10.
pub(crate) const NO_SPACE: ErrorCode = ErrorCode::NotReadOnly;

/// The xid of a move record. The protocol reserves it for watch events, so it matches no request.
pub(crate) const MOVE_XID: Xid = Xid(-1);

/// Whether the transaction records that a client has resumed its session on a new connection.
#[inline]
pub fn is_move_record(entry: &TxnEntry) -> bool {
    entry.header.cxid == MOVE_XID.0
        && entry.txn
            == Txn::Error {
                code: ErrorCode::SessionMoved.number(),
            }
}

/// The recipient of a transaction's result.
#[derive(Clone, Debug)]
pub enum Origin {
    /// A client's request. `asked` is set if auditing is enabled.
    Client {
        conn: ConnId,
        xid: Xid,
        asked: Option<Box<Asked>>,
    },
    /// The connect request of a new session.
    Handshake {
        conn: ConnId,
        session: SessionId,
        timeout: Millis,
        read_only: Option<bool>,
    },
    /// A client of the learner on this link, which sends the response.
    Learner(LinkId),
    /// No client of this server: session expiry, the reaper or, on a learner, another server's
    /// client.
    Elsewhere,
}

/// A transaction that waits to be committed.
#[derive(Debug)]
pub struct Proposed {
    pub prepared: Prepared,
    pub origin: Origin,
}

impl Proposed {
    fn is_error(&self) -> bool {
        matches!(self.prepared.entry.txn, Txn::Error { .. })
    }
}

/// A sync of one of this server's clients, or a refused write that keeps its place like one.
#[derive(Debug)]
pub struct ClientSync {
    pub request: Submitted,
    /// The error to respond with.
    pub refused: Option<ErrorCode>,
}

impl ClientSync {
    /// A sync that the leader has confirmed. Any other request was forwarded as a sync for lack of
    /// space.
    pub(crate) fn confirmed(request: Submitted) -> ClientSync {
        let refused = (request.op != oxkeeper_types::OpCode::Sync).then_some(NO_SPACE);
        ClientSync { request, refused }
    }
}

/// A client's or a learner's sync. It waits for the transactions through `after`, and for
/// confirmation round `confirm`.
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

/// The weights of a transaction and of its request, if a client of this server has sent that.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Weights {
    pub txn: usize,
    /// The part of `txn` that small writes take.
    pub small: usize,
    pub own_request: usize,
}

/// The queue of in-flight transactions and syncs. Committed items leave it in order.
#[derive(Debug)]
pub struct Flight {
    txns: VecDeque<Proposed>,
    /// One for each of `txns`.
    weights: VecDeque<Weights>,
    /// The sum of `weights`, and the requests in `syncs`.
    total: Weights,
    /// How many of `txns` are errors.
    errors: usize,
    /// Those of this server's clients, which get their response during apply.
    syncs: VecDeque<WaitingSync<ClientSync>>,
    /// On the leader only; see [`Flight::pop_learner_response`].
    learner_syncs: VecDeque<WaitingSync<(LinkId, Packet)>>,
    /// The number of REVALIDATE responses in `learner_syncs`.
    revalidations: BTreeMap<(LinkId, SessionId), usize>,
    /// Each session's last write through `indexed`. Only [`Flight::last_write_of`] updates it, so
    /// writes do not pay for it.
    last_writes: BTreeMap<SessionId, Zxid>,
    indexed: Zxid,
    /// The zxid of the newest transaction pushed.
    last_prepared: Zxid,
    /// Transactions through this zxid may be applied: they are committed or, in an election,
    /// logged. Never decreases.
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
            weights: VecDeque::new(),
            total: Weights::default(),
            errors: 0,
            syncs: VecDeque::new(),
            learner_syncs: VecDeque::new(),
            revalidations: BTreeMap::new(),
            last_writes: BTreeMap::new(),
            indexed: last_processed,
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

    pub(crate) fn len_without_errors(&self) -> usize {
        self.len() - self.errors
    }

    pub(crate) fn weights(&self) -> Weights {
        self.total
    }

    /// Whether the session's transactions weigh more than `bytes`. It visits the newest first, so a
    /// pipeline is recognised quickly.
    pub(crate) fn has_more_of(&self, session: SessionId, bytes: usize) -> bool {
        let mut sum = 0;
        let all = self.txns.iter().zip(&self.weights).rev();
        all.filter(|(proposed, _)| proposed.prepared.entry.header.session == session)
            .any(|(_, weights)| {
                sum += weights.txn;
                sum > bytes
            })
    }

    pub fn push(&mut self, proposed: Proposed) {
        self.push_weighed(proposed, Weights::default());
    }

    #[inline]
    pub(crate) fn push_weighed(&mut self, proposed: Proposed, weights: Weights) {
        let zxid = proposed.prepared.entry.header.zxid;
        assert!(
            zxid.follows(self.last_prepared),
            "{zxid} does not follow {}",
            self.last_prepared
        );

        self.last_prepared = zxid;
        self.errors += usize::from(proposed.is_error());
        self.txns.push_back(proposed);
        self.weights.push_back(weights);
        self.total.txn += weights.txn;
        self.total.small += weights.small;
        self.total.own_request += weights.own_request;
    }

    /// Queues a client's sync after all transactions in flight and confirmation round `confirm`.
    pub fn push_sync(&mut self, sync: ClientSync, confirm: u64) {
        self.total.own_request += sync.request.weight();
        self.syncs.push_back(WaitingSync {
            origin: sync,
            after: self.last_prepared,
            confirm,
        });
    }

    /// Queues a client's sync after the committed transactions, once the leader has responded to
    /// it.
    pub fn push_answered_sync(&mut self, request: Submitted) {
        self.total.own_request += request.weight();
        let sync = ClientSync::confirmed(request);
        self.syncs.push_back(WaitingSync {
            origin: sync,
            after: self.released,
            confirm: 0,
        });
    }

    /// Queues a learner's sync after all transactions in flight and confirmation round `confirm`.
    pub fn push_learner_sync(&mut self, link: LinkId, confirm: u64) {
        let origin = (link, Packet::Sync { zxid: Zxid::ZERO });
        self.learner_syncs.push_back(WaitingSync {
            origin,
            after: self.last_prepared,
            confirm,
        });
    }

    /// Queues the response to a REVALIDATE like a sync, after all transactions in flight and
    /// confirmation round `confirm`.
    pub(crate) fn push_revalidation(&mut self, link: LinkId, response: Revalidate, confirm: u64) {
        if let Revalidate::Answer { session, .. } = response {
            *self.revalidations.entry((link, session)).or_default() += 1;
        }

        let origin = (link, Packet::Revalidate(response));
        self.learner_syncs.push_back(WaitingSync {
            origin,
            after: self.last_prepared,
            confirm,
        });
    }

    /// The next SYNC or REVALIDATE that is due. `reached` is the zxid of the next or the last
    /// COMMIT sent. A SYNC follows the COMMITs of all earlier proposals and precedes those of later
    /// ones, because ZooKeeper's learners match both to their requests by order.
    pub(crate) fn pop_learner_response(&mut self, reached: Zxid) -> Option<(LinkId, Packet)> {
        let sync = self.learner_syncs.front()?;
        // A quorum acknowledged a later proposal after the sync arrived, which also confirms the
        // leadership.
        let is_due =
            sync.after < reached || (sync.after <= self.released && sync.confirm <= self.confirmed);
        if !is_due {
            return None;
        }

        let (link, packet) = self.learner_syncs.pop_front()?.origin;
        if let Packet::Revalidate(Revalidate::Answer { session, .. }) = packet
            && let Entry::Occupied(mut count) = self.revalidations.entry((link, session))
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
        Some((link, packet))
    }

    /// The learners whose clients wait for the transactions that a commit through `zxid` newly
    /// commits.
    pub fn asked_by(&self, zxid: Zxid) -> impl Iterator<Item = LinkId> {
        let zxid_of = |proposed: &Proposed| proposed.prepared.entry.header.zxid;
        let from = self
            .txns
            .partition_point(|proposed| zxid_of(proposed) <= self.released);
        self.txns
            .range(from..)
            .take_while(move |proposed| zxid_of(proposed) <= zxid)
            .filter_map(|proposed| match proposed.origin {
                Origin::Learner(link) => Some(link),
                _ => None,
            })
    }

    pub(crate) fn transactions(&self) -> impl Iterator<Item = &Proposed> {
        self.txns.iter()
    }

    /// The session's last transaction that is not applied yet, apart from move records.
    pub(crate) fn last_write_of(&mut self, session: SessionId) -> Option<Zxid> {
        // Rebuild the index once most of its writes are applied.
        if self.last_writes.len() > 2 * self.txns.len() {
            self.last_writes.clear();
            self.indexed = self.applied;
        }

        let from = self
            .txns
            .partition_point(|proposed| proposed.prepared.entry.header.zxid <= self.indexed);
        for entry in self
            .txns
            .range(from..)
            .map(|proposed| &proposed.prepared.entry)
        {
            if !is_move_record(entry) {
                self.last_writes
                    .insert(entry.header.session, entry.header.zxid);
            }
        }
        self.indexed = self.last_prepared;

        self.last_writes
            .get(&session)
            .copied()
            .filter(|zxid| *zxid > self.applied)
    }

    /// How many REVALIDATE responses for this link and session wait for a commit.
    pub(crate) fn revalidations(&self, link: LinkId, session: SessionId) -> usize {
        self.revalidations
            .get(&(link, session))
            .copied()
            .unwrap_or(0)
    }

    /// The disk (or the quorum) has everything through `zxid`.
    pub fn release(&mut self, zxid: Zxid) {
        assert!(
            zxid <= self.last_prepared,
            "commit of {zxid} ahead of {}, the last one in flight",
            self.last_prepared
        );
        self.released = self.released.max(zxid);
    }

    /// On entering an election: releases all transactions, since they are logged, and drops their
    /// origins and all syncs.
    pub fn give_up(&mut self) {
        self.released = self.last_prepared;
        self.confirmed = 0;
        self.total.own_request = 0;
        self.weights
            .iter_mut()
            .for_each(|weights| weights.own_request = 0);
        self.syncs.clear();
        self.learner_syncs.clear();
        self.revalidations.clear();
        self.txns
            .iter_mut()
            .for_each(|proposed| proposed.origin = Origin::Elsewhere);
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
        let Some(sync) = self.syncs.front() else {
            return false;
        };
        if sync.after > self.applied {
            return false;
        }

        // A later proposal that is committed was acknowledged by a quorum after the sync arrived,
        // which also confirms the leadership.
        let overtaken = self
            .txns
            .front()
            .is_some_and(|next| next.prepared.entry.header.zxid <= self.released);
        sync.confirm <= self.confirmed || overtaken
    }

    pub fn has_due(&self) -> bool {
        self.due_txn().is_some() || self.sync_is_due()
    }

    /// What [`Flight::pop_due`] returns next, if that is a sync.
    pub(crate) fn due_sync(&self) -> Option<&ClientSync> {
        self.syncs
            .front()
            .filter(|_| self.sync_is_due())
            .map(|sync| &sync.origin)
    }

    /// The oldest transaction, if it may be applied.
    pub(crate) fn due_txn(&self) -> Option<&Proposed> {
        self.txns
            .front()
            .filter(|next| next.prepared.entry.header.zxid <= self.released)
    }

    /// The next item that may be applied or responded to.
    #[inline]
    pub fn pop_due(&mut self) -> Option<Due> {
        if self.sync_is_due() {
            let sync = self.syncs.pop_front()?.origin;
            self.total.own_request -= sync.request.weight();
            return Some(Due::Sync(sync));
        }

        let zxid = self.txns.front()?.prepared.entry.header.zxid;
        if zxid > self.released {
            return None;
        }

        let weights = self.weights.pop_front().expect("each transaction has one");
        self.total.txn -= weights.txn;
        self.total.small -= weights.small;
        self.total.own_request -= weights.own_request;

        self.applied = zxid;
        self.errors -= usize::from(self.txns[0].is_error());
        self.txns.pop_front().map(Due::Txn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::txn::TxnHeader;

    fn push_write(flight: &mut Flight, session: SessionId) -> Zxid {
        let zxid = flight.next_zxid();
        let header = TxnHeader {
            session,
            cxid: 1,
            zxid,
            time: 0,
        };
        let entry = TxnEntry {
            header,
            txn: Txn::Error { code: -1 },
            digest: None,
        };

        flight.push(Proposed {
            prepared: Prepared::of_leader(entry),
            origin: Origin::Elsewhere,
        });
        zxid
    }

    #[test]
    fn the_index_of_last_writes_follows_the_queue_and_stays_bounded() {
        let mut flight = Flight::new(Zxid::ZERO);
        for session in (1..100).map(SessionId) {
            push_write(&mut flight, session);
            let last = push_write(&mut flight, session);
            assert_eq!(flight.last_write_of(session), Some(last));

            flight.release(Zxid(last.0 - 1));
            while flight.pop_due().is_some() {}
            assert_eq!(flight.last_write_of(session), Some(last));
            assert_eq!(flight.last_write_of(SessionId(session.0 - 1)), None);
            assert!(flight.last_writes.len() <= 2);
        }
    }

    #[test]
    fn revalidations_are_counted_until_they_are_sent() {
        let mut flight = Flight::new(Zxid::ZERO);
        let session = SessionId(1);
        for link in [1, 2, 1].map(LinkId) {
            flight.push_revalidation(
                link,
                Revalidate::Answer {
                    session,
                    valid: true,
                },
                0,
            );
        }

        for expected in [2, 1, 1] {
            assert_eq!(flight.revalidations(LinkId(1), session), expected);
            flight.pop_learner_response(Zxid::ZERO).unwrap();
        }
        assert!(flight.revalidations.is_empty());
    }
}

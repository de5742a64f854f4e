//! The packets of one quorum connection that its socket has not accepted yet.
//!
//! Their memory is in the ledger. Once that is used up, a learner's transactions are queued only as
//! [references to the log](crate::peer::catch_up::logged_run).
//!
//! A learner holds everything in memory that precedes UPTODATE. After a snapshot that could be
//! minutes of writes, so those wait behind a [barrier](Item::Barrier), and UPTODATE overtakes them.
//! To the learner, the leader merely seems to have been idle until then.

use super::batch::Batch;
use super::held_requests::HeldRequests;
use crate::observability::metrics::send_queue::SendQueueMetrics;
use crate::peer::catch_up::lag::Lag;
use crate::peer::catch_up::logged_run::{LoggedRun, PIECE_BYTES};
use crate::shared::history::DataFiles;
use crate::shared::memory::{MemoryState, QueueLimits, Reservation};
use oxkeeper_machine::internal::SendWindow;
use oxkeeper_machine::sync::Arc;
use oxkeeper_proto::internal::{Permit, SESSION_LEASES, WritePause};
use oxkeeper_proto::quorum::Packet;
use oxkeeper_tree::ImageId;
use std::collections::VecDeque;

/// Queued buffers are coalesced up to this size. A lag notice must wait for the end of one.
pub(super) const COALESCED_BYTES_MAX: usize = 128 << 10;

/// The memory of a queued item, apart from its packets.
const ITEM_BYTES: usize = 128;

/// The buffers with which the writer thread reads the log.
const LOG_READER_BYTES: usize = 128 << 10;

/// What the writer thread sends.
pub(super) enum Item {
    Bytes(Vec<u8>),
    /// Shares its transactions with Zab's history. [`Queue::pop`] turns it into bytes.
    Shared(Batch),
    Logged(LoggedRun),
    Image {
        image: ImageId,
        generation: u64,
    },
    /// The writer waits here until UPTODATE takes its place.
    Barrier,
}

/// How far a learner's synchronisation has been queued.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Phase {
    /// Until NEWLEADER. A DIFF may hold transactions that the log does not.
    Syncing {
        has_snapshot: bool,
    },
    /// Until UPTODATE.
    Synced {
        needs_barrier: bool,
    },
    Serving,
}

pub(super) struct Queue {
    /// Encoded by the core since the last flush.
    pub fresh: Batch,
    /// For the writer thread.
    pub items: VecDeque<Item>,
    /// Follows `items` and `fresh`.
    pub held: HeldRequests,
    pub window: SendWindow,
    /// Unsent bytes in `items` and in the buffer being written.
    pub waiting: usize,
    /// The part of `waiting` that has yet to be read from the log.
    pub logged: usize,
    pub files: Arc<DataFiles>,
    /// For [`Queue::memory_bytes`].
    memory: Reservation,
    /// For a DIFF that has been read from the log, until it is queued here.
    pub diff_memory: Option<Reservation>,
    /// As of the last flush that left a backlog.
    pub limits: Option<QueueLimits>,
    pub lag: Lag,
    /// Raises the queue limit by the size of the history being sent to the peer.
    pub allowance: usize,
    pub phase: Phase,
    /// LEADERINFO has offered session leases, whose grants show the learner its lag.
    offers_leases: bool,
    pub is_sending_image: bool,
    /// The pause that the learner knows of. `None` if it does not support flow control.
    pub announced: Option<WritePause>,
    /// The window that the learner knows of. `None` if it does not support permits.
    pub announced_window: Option<usize>,
    pub owes_permit: bool,
    /// The [positions](Lag) of the ends of the proposals that have no COMMIT yet, oldest first.
    uncommitted: VecDeque<u64>,
    /// The writer thread is sending an item.
    pub writing: bool,
    pub ended: bool,
    pub metrics: SendQueueMetrics,
}

impl Queue {
    pub(super) fn new(memory: Reservation, files: Arc<DataFiles>) -> Queue {
        Queue {
            fresh: Batch::default(),
            items: VecDeque::new(),
            held: HeldRequests::default(),
            window: SendWindow::default(),
            waiting: 0,
            logged: 0,
            files,
            memory,
            diff_memory: None,
            limits: None,
            lag: Lag::default(),
            allowance: 0,
            phase: Phase::Syncing {
                has_snapshot: false,
            },
            offers_leases: false,
            is_sending_image: false,
            announced: None,
            announced_window: None,
            owes_permit: false,
            uncommitted: VecDeque::new(),
            writing: false,
            ended: false,
            metrics: SendQueueMetrics::default(),
        }
    }

    /// Adds a packet. `encoded` replaces its usual encoding.
    #[inline]
    pub(super) fn push(
        &mut self,
        packet: &Packet,
        encoded: Option<Vec<u8>>,
        memory: Option<&MemoryState>,
    ) {
        let overtaken = if self.phase == Phase::Serving {
            None
        } else {
            self.advance_phase(packet)
        };

        match encoded {
            Some(bytes) => self.fresh.encoded().extend(bytes),
            None if self.is_out_of_memory() || self.is_too_large(packet, memory) => {
                self.push_logged(packet)
            }
            None => self.fresh.push(packet),
        }
        self.track_commits(packet);

        if let Some(mut overtaken) = overtaken {
            self.defer_fresh(0);
            self.items.append(&mut overtaken);
        }
    }

    /// Returns the items that the packet overtakes.
    #[cold]
    fn advance_phase(&mut self, packet: &Packet) -> Option<VecDeque<Item>> {
        match (self.phase, packet) {
            (
                _,
                Packet::LeaderInfo {
                    protocol_version, ..
                },
            ) => {
                self.offers_leases = SESSION_LEASES.any_in(*protocol_version);
            }
            (Phase::Syncing { has_snapshot }, Packet::NewLeader { .. }) => {
                self.diff_memory = None;
                // Any other would serve old data while it receives what UPTODATE has overtaken.
                let knows_its_lag = self.lag.notified.is_some() && self.offers_leases;
                self.phase = Phase::Synced {
                    needs_barrier: has_snapshot && knows_its_lag,
                };
            }
            (
                Phase::Synced {
                    needs_barrier: true,
                },
                Packet::Proposal { .. } | Packet::Inform { .. },
            ) => {
                self.defer_fresh(0);
                self.items.push_back(Item::Barrier);
                self.phase = Phase::Synced {
                    needs_barrier: false,
                };
            }
            (_, Packet::UpToDate { .. }) => {
                self.phase = Phase::Serving;
                let barrier = self
                    .items
                    .iter()
                    .position(|item| matches!(item, Item::Barrier))?;

                self.defer_fresh(0);
                let overtaken = self.items.split_off(barrier + 1);
                self.items.pop_back();
                return Some(overtaken);
            }
            _ => {}
        }
        None
    }

    /// The next item for the writer thread, unless it must wait.
    pub(super) fn pop(&mut self) -> Option<Item> {
        match self.items.front() {
            Some(Item::Barrier) => None,
            Some(_) => self.items.pop_front().map(|item| match item {
                Item::Shared(mut batch) => Item::Bytes(batch.take_after(0)),
                item => item,
            }),
            // A permit follows any item.
            None if self.owes_permit => Some(Item::Bytes(Vec::new())),
            None => self.release_held(),
        }
    }

    /// Brings the ledger up to date.
    pub(super) fn count_memory(&mut self) {
        let reader = if self.logged > 0 { LOG_READER_BYTES } else { 0 };
        self.memory.resize(self.memory_bytes() + reader);
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.waiting + self.held.bytes()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.unsent_bytes() - self.logged + self.items.len() * ITEM_BYTES
    }

    /// The [position](Lag) after the last packet.
    #[inline]
    fn end(&self) -> u64 {
        self.lag.sent + (self.waiting + self.fresh.len()) as u64
    }

    /// Whether further transactions must stay in the log. A follower that the quorum may be waiting
    /// for is the last to be sent there, because reading the log depends on the local disk.
    #[inline]
    fn is_out_of_memory(&self) -> bool {
        let is_synced = !matches!(self.phase, Phase::Syncing { .. });
        let Some(limits) = self.limits.filter(|_| is_synced) else {
            return false;
        };

        let is_lagging = self.lag.bytes() > 0;
        let own = self.memory_bytes();
        let own_min = if self.logged > 0 {
            0
        } else if is_lagging {
            COALESCED_BYTES_MAX
        } else {
            limits.window
        };

        let is_shared_room_full = own > own_min && self.memory.account_balance() > limits.of_all;
        is_shared_room_full || is_lagging && own + self.fresh.len() > limits.of_lagging
    }

    /// Whether there is no memory for a copy of this transaction in every learner's queue. A
    /// follower without a large backlog gets one anyway, or the quorum would depend on the local
    /// disk's reads once the transaction is synced.
    #[inline]
    fn is_too_large(&self, packet: &Packet, memory: Option<&MemoryState>) -> bool {
        let (Packet::Proposal { txn, .. } | Packet::Inform { txn, .. }) = packet else {
            return false;
        };

        let is_ready_to_vote = || {
            matches!(packet, Packet::Proposal { .. })
                && self.end() - self.lag.sent < PIECE_BYTES as u64
        };

        txn.len() > PIECE_BYTES
            && !is_ready_to_vote()
            && !matches!(self.phase, Phase::Syncing { .. })
            && memory.is_some_and(|memory| txn.len() > memory.queued_txn_max())
    }

    /// Notifies a serving learner once its window has changed by a quarter.
    #[inline]
    pub(super) fn announce_window(&mut self, window: usize) {
        let has_changed = |last: usize| last.abs_diff(window) > last.min(window) / 4;
        // It would split a run from the log, and arrive too late.
        let can_arrive = self.phase == Phase::Serving && self.logged == 0;

        if can_arrive && self.announced_window.is_some_and(has_changed) {
            self.announced_window = Some(window);
            self.fresh.push(&Permit::Window(window).encode());
        }
    }

    /// Queues the packet as part of a [`LoggedRun`], if it can be one.
    #[cold]
    fn push_logged(&mut self, packet: &Packet) {
        self.defer_fresh(0);

        let mut bytes = match self.items.back_mut() {
            Some(Item::Logged(run)) => run.push(packet),
            _ => None,
        };
        if bytes.is_none() {
            let mut run = LoggedRun::default();
            bytes = run.push(packet);
            self.items.extend(bytes.map(|_| Item::Logged(run)));
        }

        let Some(bytes) = bytes else {
            return self.fresh.push(packet);
        };
        if let Packet::Proposal { zxid, txn } | Packet::Inform { zxid, txn } = packet {
            self.files.keep_until_synced(*zxid, txn);
        }

        self.waiting += bytes;
        self.logged += bytes;
        self.metrics.deferred(bytes);
    }

    #[inline]
    fn track_commits(&mut self, packet: &Packet) {
        match packet {
            Packet::Proposal { .. } => self.uncommitted.push_back(self.end()),
            Packet::Commit { .. } | Packet::CommitAndActivate { .. } => {
                self.lag.committed = self.uncommitted.pop_front().unwrap_or(self.lag.committed);
            }
            Packet::Inform { .. } | Packet::InformAndActivate { .. } => {
                self.lag.committed = self.end()
            }
            _ => {}
        }
    }

    /// Whether the packets that the log cannot replace exceed the memory for them.
    ///
    /// Uncommitted proposals do not count: the quorum may be waiting for this very follower.
    pub(super) fn lacks_memory(&self, memory: &MemoryState) -> bool {
        let uncommitted = self
            .uncommitted
            .back()
            .map_or(0, |end| end - self.lag.committed);
        let queued = self.memory_bytes().saturating_sub(self.allowance) as u64;

        queued.saturating_sub(uncommitted) > memory.learner_queue_max()
    }

    /// Takes the oldest held requests, unless earlier ones may still be in `fresh`, whose flush
    /// wakes the writer again.
    fn release_held(&mut self) -> Option<Item> {
        if !self.fresh.is_empty() {
            return None;
        }

        let bytes = self.held.release()?;
        self.waiting += bytes.len();
        self.metrics.deferred(bytes.len());
        Some(Item::Bytes(bytes))
    }

    /// Queues an unfinished batch if there is a backlog, or no memory for a copy of the batch. The
    /// rest of it can then be left in the log.
    pub(super) fn defer_large_batch(&mut self, memory: Option<&MemoryState>) {
        if self.waiting == 0 {
            let limits = memory.map(MemoryState::queue_limits);
            if limits.is_none_or(|limits| self.fresh.len() as u64 <= limits.of_all) {
                return;
            }
            self.limits = limits;
        }
        self.defer_fresh(0);
    }

    /// Leaves the batch, apart from its first `sent` bytes, to the writer thread.
    pub(super) fn defer_fresh(&mut self, sent: usize) {
        if self.fresh.is_empty() {
            return;
        }

        let bytes = self.fresh.len() - sent;
        self.lag.sent += sent as u64;
        self.waiting += bytes;
        self.metrics.deferred(bytes);

        // A DIFF cannot be left in the log, and has every write in flight. Those may already fill
        // the memory, so there is no room for a copy.
        let is_syncing = matches!(self.phase, Phase::Syncing { .. });
        if is_syncing && sent == 0 && self.fresh.has_references() {
            self.items.push_back(Item::Shared(self.fresh.take()));
        } else {
            let rest = self.fresh.take_after(sent);
            self.push_bytes(rest);
        }
        self.count_memory();
    }

    fn push_bytes(&mut self, mut bytes: Vec<u8>) {
        match self.items.back_mut() {
            Some(Item::Bytes(last)) if last.len() + bytes.len() <= COALESCED_BYTES_MAX => {
                last.reserve_exact(bytes.len());
                last.append(&mut bytes);
            }
            _ => self.items.push_back(Item::Bytes(bytes)),
        }
    }
}

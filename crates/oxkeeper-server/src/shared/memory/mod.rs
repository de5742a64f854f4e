//! Decides how much memory each [`Use`] may take. `docs/reference/limits.md` has the operator's view.
//!
//! All uses draw on one pool, and the [`Ledger`] records what they hold. Data has a fixed budget,
//! because it cannot be reclaimed. Every other use may take only a part of what all the others
//! leave ([`MemoryState::room`]), so their sum stays within the pool.

mod buffered;
mod ledger;

pub(crate) use buffered::Buffered;
pub(crate) use ledger::{Account, Ledger, Reservation, Use};

use super::held_buffers::HeldBuffers;
use super::write_pause::SharedPause;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use oxkeeper_proto::internal::WritePause;
use oxkeeper_tree::Memory;
use std::sync::OnceLock;

/// The program, its stacks and its fixed buffers.
const BASE_BYTES: u64 = 12 << 20;

/// An idle connection, with its socket in the kernel.
pub(crate) const CONNECTION_BYTES: u64 = 4 << 10;
pub(crate) const TLS_CONNECTION_BYTES: u64 = 32 << 10;

/// The largest [window](MemoryState::window). It bounds the data that a write finds ahead of it, and
/// what a member adds to the leader's queues before it learns of a pause.
pub(crate) const WINDOW_BYTES_MAX: usize = 16 << 20;

/// A server holds a write as a request, as a decoded and an encoded transaction, and for the disk
/// or a learner.
pub(crate) const WRITE_COPIES: usize = 4;

/// A smaller ensemble does not get larger windows, nor the learners' queues that go with them. With
/// little memory, they would take several syncs and crowd out watches and buffers.
const MEMBERS_MIN: usize = 3;

/// The threads and buffers of a leader's links to one member. [`BASE_BYTES`] has room for those of
/// the usual ensembles.
const MEMBER_BYTES: u64 = 512 << 10;
const MEMBERS_IN_BASE: usize = 5;

const LINK_QUEUE_BYTES_MAX: u64 = 32 << 20;

/// For the buffers of all connections, on a server without a memory limit.
const UNLIMITED_BUFFERS_BYTES: u64 = 1 << 30;

/// Bounds the unsent output in one socket. The kernel asks for more when half of it is left, which
/// must last until the I/O thread responds.
const SOCKET_UNSENT_BYTES_MIN: u32 = 32 << 10;
const SOCKET_UNSENT_BYTES_MAX: u32 = 1 << 20;

/// It is small beside the memory of an idle connection.
const CONNECTION_SHARE_MIN: usize = 512;

/// Less output than this is about to be sent, and is not worth counting unless there is a crowd.
pub(crate) const SMALL_OUTPUT_BYTES: usize = 16 << 10;

/// The memory that a server stays within.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct MemoryLimit {
    pub bytes: u64,
    /// Where it comes from, such as `the cgroup`.
    pub source: &'static str,
}

impl MemoryLimit {
    /// For [the tree](Memory::needed), watches and connections. Beyond it the tree does not grow.
    pub fn budget(&self) -> u64 {
        self.bytes.saturating_sub(BASE_BYTES) / 5 * 4
    }

    /// The share of the budget from which the server warns.
    pub fn warning(&self) -> u64 {
        self.budget() / 5 * 4
    }

    /// What watches and connections together may take beyond the budget, so that a full server
    /// still serves locks and caches, and takes over the clients of a failed member.
    fn client_reserve(&self) -> u64 {
        self.bytes / 64 * 3
    }

    /// Watches and connections each leave the other this much of that reserve.
    fn client_share_min(&self) -> u64 {
        self.client_reserve() / 6
    }

    pub(crate) fn history(&self) -> usize {
        self.share(64)
    }

    pub(crate) fn backlog(&self) -> usize {
        self.share(64)
    }

    /// For all uses together. The rest is for the program and the allocator's unused pages.
    fn pool(&self) -> u64 {
        self.bytes.saturating_sub(BASE_BYTES + self.bytes / 32)
    }

    fn share(&self, divisor: u64) -> usize {
        usize::try_from(self.bytes / divisor).unwrap_or(usize::MAX)
    }
}

#[derive(Debug)]
struct Settings {
    first_limit: MemoryLimit,
    /// So that the largest request is served even if the tree is above the limit.
    buffers_min: u64,
}

/// Shares that do not depend on a limit, so that the simulator's small trees reach them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FixedShares {
    pub second_tree: u64,
    pub saved: u64,
}

/// Bounds on the packets that wait in memory for learners' sockets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueLimits {
    pub of_all: u64,
    pub of_lagging: usize,
    /// A learner that does not lag may always have this much.
    pub window: usize,
}

/// The limit and the ledger. Without a limit, it bounds only the window and the buffers.
#[derive(Debug, Default)]
pub(crate) struct MemoryState {
    settings: OnceLock<Settings>,
    limit_bytes: AtomicU64,
    /// The most that resident memory allows the tree to need.
    backstop: AtomicU64,
    pub ledger: Arc<Ledger>,
    /// Resident memory that neither the ledger nor [`BASE_BYTES`] explains. It shrinks the pool.
    unlisted: AtomicU64,
    /// The servers in the ensemble, whose writes all pass through each of them.
    pub members: AtomicUsize,
    held: OnceLock<Arc<HeldBuffers>>,
    /// When a waiting read may next look for stuck clients, in microseconds.
    pub next_eviction: AtomicU64,
    /// How much smaller than [`WINDOW_BYTES_MAX`] the window is.
    window_cut: AtomicUsize,
    /// The same for the window that the leader or observer master has announced.
    leader_cut: AtomicUsize,
    /// The same for [`SMALL_OUTPUT_BYTES`].
    unmeasured_cut: AtomicUsize,
    do_writes_crowd_watches: AtomicBool,
    /// What the snapshots in progress ask of writers. The core sets it.
    pub snapshot_pause: SharedPause,
    pub fixed_shares: OnceLock<FixedShares>,
    /// The simulator's limit for watches, which replaces their share; 0 if there is none.
    pub fixed_watches_max: AtomicU64,
}

impl MemoryState {
    pub(crate) fn set_limit(&self, limit: MemoryLimit, frame_bytes_max: usize) {
        let buffers_min = 4 * frame_bytes_max as u64;
        self.resize(limit.bytes);
        self.set_backstop(None);
        self.settings.get_or_init(|| Settings {
            first_limit: limit,
            buffers_min,
        });
        self.fit_window();
    }

    #[inline]
    pub(crate) fn limit(&self) -> Option<MemoryLimit> {
        let first = self.settings.get()?.first_limit;
        let bytes = self.limit_bytes.load(Relaxed);
        Some(MemoryLimit {
            bytes,
            source: if bytes == first.bytes {
                first.source
            } else {
                "a resize"
            },
        })
    }

    #[inline]
    pub(crate) fn held(&self) -> &Arc<HeldBuffers> {
        self.held
            .get_or_init(|| Arc::new(HeldBuffers::new(self.ledger.clone())))
    }

    pub(crate) fn resize(&self, limit_bytes: u64) {
        self.limit_bytes.store(limit_bytes, Relaxed);
        self.fit_window();
    }

    /// Returns whether it has changed.
    pub(crate) fn set_backstop(&self, tree_bytes: Option<u64>) -> bool {
        let bytes = tree_bytes.unwrap_or(u64::MAX);
        self.backstop.swap(bytes, Relaxed) != bytes
    }

    /// Takes a measurement of resident memory, or `None` while that is far from the limit.
    pub(crate) fn set_resident(&self, bytes: Option<u64>) {
        let listed = self.used() + self.ledger.used_by_others(Use::Data);
        let unlisted = bytes.unwrap_or(0).saturating_sub(listed + BASE_BYTES);
        self.unlisted.store(unlisted, Relaxed);
    }

    pub(crate) fn backstop(&self) -> u64 {
        self.backstop.load(Relaxed)
    }

    pub(crate) fn publish(&self, tree: Memory, watches: u64) {
        self.ledger.set(Account::Tree, tree.needed());
        self.ledger.set(Account::SavedNodes, tree.saved);
        self.ledger.set(Account::Listings, tree.listings);
        self.ledger.set(Account::Watches, watches);
        self.fit_window();

        let cut = SMALL_OUTPUT_BYTES.saturating_sub(self.connection_share());
        self.unmeasured_cut.store(cut, Relaxed);

        let are_crowded =
            self.borrowed() > 0 && self.watches_max().is_some_and(|max| watches > max / 2);
        self.do_writes_crowd_watches.store(are_crowded, Relaxed);
    }

    /// Whether the next watch may lack room only until the disk has logged its queue.
    #[inline]
    pub(crate) fn do_writes_crowd_watches(&self) -> bool {
        self.do_writes_crowd_watches.load(Relaxed)
    }

    /// The bytes that this server's clients may have in flight.
    #[inline]
    pub(crate) fn window(&self) -> usize {
        WINDOW_BYTES_MAX - self.window_cut.load(Relaxed)
    }

    /// Every member holds the writes of all members, so each takes only its part of the room.
    fn fit_window(&self) {
        let parts = WRITE_COPIES * self.members.load(Relaxed).max(MEMBERS_MIN);
        let window = usize::try_from(self.room(Use::Writes)).unwrap_or(usize::MAX) / parts;
        let cut = WINDOW_BYTES_MAX.saturating_sub(window);
        self.window_cut
            .store(cut.max(self.leader_cut.load(Relaxed)), Relaxed);
    }

    /// The leader may have less memory than this server.
    pub(crate) fn set_leader_window(&self, window: Option<usize>) {
        let cut = window.map_or(0, |window| WINDOW_BYTES_MAX.saturating_sub(window.max(1)));
        self.leader_cut.store(cut, Relaxed);
        self.fit_window();
    }

    fn connection_bytes(&self) -> u64 {
        self.ledger.balance(Account::Connections)
    }

    /// What counts against [`MemoryLimit::budget`], by use.
    pub(crate) fn uses(&self) -> [(&'static str, u64); 3] {
        let tree = self.ledger.balance(Account::Tree);
        let watches = self.ledger.balance(Account::Watches);
        [
            ("tree", tree),
            ("watches", watches),
            ("connections", self.connection_bytes()),
        ]
    }

    pub(crate) fn used(&self) -> u64 {
        self.ledger.used_by(Use::Data)
    }

    #[inline]
    pub(crate) fn buffers(&self) -> u64 {
        self.ledger.used_by(Use::Buffers)
    }

    /// The buffers without the outboxes: what clients can keep by not reading or not sending.
    #[inline]
    pub(crate) fn kept_buffers(&self) -> u64 {
        self.ledger.balance(Account::Input) + self.ledger.balance(Account::Buffers)
    }

    pub(crate) fn outboxes(&self) -> u64 {
        self.ledger.balance(Account::Outboxes)
    }

    /// One round of the core can fill the outboxes of clients that read at once, so they may take
    /// the free memory. As they double, they leave up to half as much again with the allocator.
    pub(crate) fn outboxes_max(&self) -> u64 {
        let Some(limit) = self.limit() else {
            return UNLIMITED_BUFFERS_BYTES;
        };
        let kept = self.kept_buffers();
        let free = self.left_for(Use::Buffers, limit).saturating_sub(kept);

        // Clients that do not read must not take all the room for the others' responses.
        let min = self.room_min(limit);
        (free / 3 * 2).max(min.saturating_sub(kept)).max(min / 2)
    }

    /// What the others leave to the tree. A member of an ensemble keeps room for half as many
    /// watches again, which is its part of a failed member's if there are three.
    pub(crate) fn tree_budget(&self, is_member: bool) -> Option<u64> {
        let limit = self.limit()?;
        let watches = self.ledger.balance(Account::Watches);
        let takeover = if is_member {
            (watches / 2).min(limit.bytes / 8)
        } else {
            0
        };

        // Followers keep this room too, because they may become the leader.
        let further_members = self.members.load(Relaxed).saturating_sub(MEMBERS_IN_BASE) as u64;
        let links = (further_members * MEMBER_BYTES).min(limit.budget() / 8);

        let others = watches + takeover + links + self.connection_bytes();
        Some(limit.budget().saturating_sub(others))
    }

    /// What small writes may add to a full tree.
    pub(crate) fn write_reserve(&self) -> u64 {
        self.limit().map_or(0, |limit| limit.bytes / 64)
    }

    /// The room that writes have even when the data has used up its budget.
    pub(crate) fn assured_writes(&self) -> u64 {
        self.limit().map_or(u64::MAX, |limit| {
            limit.pool().saturating_sub(limit.budget()) / 2
        })
    }

    /// Writes beyond their assured room borrow from the budget, and cannot be evicted.
    fn borrowed(&self) -> u64 {
        let writes = self.ledger.used_by(Use::Writes);
        writes.saturating_sub(self.assured_writes())
    }

    /// For watches and connections. A tree that has outgrown the budget does not take their
    /// reserve.
    fn clients_max(&self, limit: MemoryLimit) -> u64 {
        let taken = self.ledger.balance(Account::Tree) + self.borrowed();
        limit.budget().saturating_sub(taken) + limit.client_reserve()
    }

    pub(crate) fn watches_max(&self) -> Option<u64> {
        if let fixed @ 1.. = self.fixed_watches_max.load(Relaxed) {
            return Some(fixed);
        }

        let limit = self.limit()?;
        Some(
            self.clients_max(limit)
                .saturating_sub(self.connection_bytes().max(limit.client_share_min())),
        )
    }

    /// What the watches that clients bring along may take beyond that.
    pub(crate) fn restored_watches_reserve(&self) -> u64 {
        self.limit().map_or(0, |limit| limit.bytes / 32)
    }

    /// For the tree's encoded listings.
    pub(crate) fn listings_max(&self) -> usize {
        usize::try_from(self.room_for(Account::Listings, Use::Caches)).unwrap_or(usize::MAX)
    }

    pub(crate) fn admits_connection(&self) -> bool {
        self.limit().is_none_or(|limit| {
            // Restored watches may exceed their share.
            let share_min = limit.client_share_min();
            let watches = self.ledger.balance(Account::Watches).max(share_min);
            let left = self.clients_max(limit).saturating_sub(watches);
            self.connection_bytes() < left.max(share_min)
        })
    }

    pub(crate) fn buffers_max(&self) -> u64 {
        if self.settings.get().is_none() {
            return UNLIMITED_BUFFERS_BYTES;
        }
        self.room(Use::Buffers)
    }

    /// From this much, large reads wait for room.
    pub(crate) fn buffers_half(&self) -> u64 {
        self.buffers_max() / 2
    }

    /// The unsent output that a new connection's socket may hold. The kernel would take megabytes
    /// from a client that pauses, and cgroup v2 charges them to the server.
    pub(crate) fn socket_unsent_max(&self) -> u32 {
        let share = self.limit().map_or(usize::MAX, |limit| limit.share(4096));
        u32::try_from(share)
            .unwrap_or(u32::MAX)
            .clamp(SOCKET_UNSENT_BYTES_MIN, SOCKET_UNSENT_BYTES_MAX)
    }

    /// The input that one connection may have read ahead. Its buffer may double, and must still
    /// leave the buffers less than half full, or other connections' reads would wait.
    pub(crate) fn read_ahead_max(&self) -> usize {
        let free = self.buffers_half().saturating_sub(self.buffers());
        usize::try_from(free / 2).unwrap_or(usize::MAX)
    }

    /// For the transactions from the log that synchronise learners.
    pub(crate) fn diffs_max(&self) -> u64 {
        self.room(Use::Snapshots) / 2
    }

    /// A learner whose queue exceeds all that the other uses leave is disconnected.
    pub(crate) fn learner_queue_max(&self) -> u64 {
        self.limit().map_or(u64::MAX, |limit| {
            self.left_for(Use::Caches, limit).max(self.room_min(limit))
        })
    }

    /// What may be queued for learners before their transactions are left in the log.
    pub(crate) fn queue_limits(&self) -> QueueLimits {
        let fixed = self.fixed_shares.get().map(|fixed| fixed.second_tree);
        QueueLimits {
            of_all: self.room_for(Account::LearnerQueues, Use::Caches),
            of_lagging: fixed.unwrap_or(LINK_QUEUE_BYTES_MAX) as usize,
            window: self.window(),
        }
    }

    /// The largest transaction of which each learner's queue may hold a copy.
    pub(crate) fn queued_txn_max(&self) -> usize {
        let learners = self.members.load(Relaxed).max(MEMBERS_MIN) - 1;
        let room = self.room_for(Account::LearnerQueues, Use::Caches);
        usize::try_from(room).unwrap_or(usize::MAX) / learners
    }

    /// What a tree may take alongside the current one. The rest is for the transactions that follow
    /// its snapshot.
    pub(crate) fn second_tree_max(&self) -> u64 {
        match self.fixed_shares.get() {
            Some(fixed) => fixed.second_tree,
            None => self.room_for(Account::Synchronisation, Use::Snapshots) / 4 * 3,
        }
    }

    /// For the transactions that a learner holds until it is synchronised or they are committed,
    /// alongside a tree and earlier transactions of these sizes.
    pub(crate) fn catch_up_max(&self, tree_bytes: u64, earlier_bytes: u64) -> u64 {
        self.limit().map_or(u64::MAX, |limit| {
            let left = limit.pool().saturating_sub(tree_bytes + limit.bytes / 32);
            let for_all = left.max(limit.bytes / 8);
            for_all
                .saturating_sub(earlier_bytes)
                .max(self.room_min(limit).min(for_all))
        })
    }

    pub(crate) fn saved(&self) -> u64 {
        self.ledger.balance(Account::SavedNodes)
    }

    /// For the nodes that are saved for snapshots and large reads. It grows with each delete, whose
    /// node is merely moved.
    fn saved_max(&self) -> u64 {
        match self.fixed_shares.get() {
            Some(fixed) => fixed.saved,
            None => self.room_for(Account::SavedNodes, Use::Snapshots),
        }
    }

    /// Whether snapshots should write their saved nodes first.
    pub(crate) fn should_free_saved(&self) -> bool {
        self.saved() > self.saved_max() / 16
    }

    /// Which writes must wait as the saved nodes approach their limit. The gaps leave room for the
    /// writes that are already in flight.
    pub(crate) fn pause_for_saved(&self) -> WritePause {
        if self.saved() == 0 {
            return WritePause::None;
        }

        let saved_max = self.saved_max();
        let margin = self
            .limit()
            .map_or(saved_max, |limit| saved_max.min(limit.bytes / 8));
        match saved_max.saturating_sub(self.saved()) {
            left if left < margin / 2 => WritePause::All,
            left if left < margin / 4 * 3 => WritePause::Large,
            _ => WritePause::None,
        }
    }

    pub(crate) fn has_saved_too_much(&self) -> bool {
        self.saved() > 0 && self.saved() > self.saved_max()
    }

    /// The most that a use may hold, given what the others hold now. Unlimited without a memory
    /// limit.
    ///
    /// Clients can make writes and buffers grow at any time, so those leave half. Snapshots leave
    /// only what the minimums need, because they shrink when writers wait, and can be abandoned.
    pub(crate) fn room(&self, by: Use) -> u64 {
        let Some(limit) = self.limit() else {
            return u64::MAX;
        };
        let left = self.left_for(by, limit);
        // A request must fit into the buffers, whereas the last write may exceed the window.
        let buffers_min = self.room_min(limit);
        let min = buffers_min.min(limit.bytes / 8);

        match by {
            Use::Data => limit.budget(),
            Use::Writes => (left / 2).max(min),
            Use::Buffers => (left / 2).max(buffers_min),
            Use::Snapshots => left.saturating_sub(limit.bytes / 20).max(min),
            Use::Caches => left / 4,
        }
    }

    fn left_for(&self, by: Use, limit: MemoryLimit) -> u64 {
        let taken = self.ledger.used_by_others(by) + self.unlisted.load(Relaxed);
        limit.pool().saturating_sub(taken)
    }

    /// The part of a use's room that its other accounts leave to this one.
    fn room_for(&self, account: Account, of: Use) -> u64 {
        let others = self
            .ledger
            .used_by(of)
            .saturating_sub(self.ledger.balance(account));
        self.room(of).saturating_sub(others)
    }

    /// A server keeps working even if its tree is above the limit.
    fn room_min(&self, limit: MemoryLimit) -> u64 {
        let for_requests = self
            .settings
            .get()
            .map_or(0, |settings| settings.buffers_min);
        for_requests.max(limit.bytes / 32)
    }

    /// Whether the [kept](MemoryState::kept_buffers) buffers exceed their limit.
    #[inline]
    pub(crate) fn are_buffers_full(&self) -> bool {
        self.kept_buffers() > 0 && self.kept_buffers() > self.buffers_max()
    }

    /// Whether the connections' buffers exceed half of their limit.
    #[inline]
    pub(crate) fn are_buffers_half_full(&self) -> bool {
        self.buffers() > 0 && self.buffers() > self.buffers_half()
    }

    /// How much a connection may read beyond its next request, or `None` while there is room. The
    /// requests that then wait must leave the buffers less than half full, even if theirs double, or
    /// other connections' large requests would wait too.
    #[inline]
    pub(crate) fn pipeline_share(&self) -> Option<usize> {
        if self.buffers() == 0 || self.buffers() < self.read_ahead_max() as u64 {
            return None;
        }
        Some(self.connection_share())
    }

    /// How much output a connection may have. `None` unless the buffers are nearly full, and output
    /// has taken more than is left. A crowd then fits in the rest, however slow the server's link is.
    ///
    /// A connection that `is_held_back` keeps its share even if they are no longer nearly full. It
    /// would otherwise take all the room that appears, and the others' reads would wait until their
    /// deadline.
    #[inline]
    pub(crate) fn output_share(&self, is_held_back: impl FnOnce() -> bool) -> Option<usize> {
        let output = || {
            self.buffers()
                .saturating_sub(self.ledger.balance(Account::Input))
        };
        let is_short = self.are_buffers_half_full()
            && output() > self.buffers_max().saturating_sub(self.buffers())
            && (self.are_buffers_nearly_full() || is_held_back());
        is_short.then(|| self.connection_share())
    }

    /// The output that a socket may hold without being counted, as of the last [`MemoryState::publish`].
    #[inline]
    pub(crate) fn unmeasured_max(&self) -> usize {
        SMALL_OUTPUT_BYTES - self.unmeasured_cut.load(Relaxed)
    }

    fn connection_share(&self) -> usize {
        let connections = (self.connection_bytes() / CONNECTION_BYTES).max(1);
        ((self.buffers_half() / 4 / connections) as usize).max(CONNECTION_SHARE_MIN)
    }

    #[inline]
    pub(crate) fn are_buffers_nearly_full(&self) -> bool {
        self.buffers() > 0 && !self.have_buffers_room_for(0)
    }

    /// Whether they could grow by `bytes` without being nearly full.
    pub(crate) fn have_buffers_room_for(&self, bytes: usize) -> bool {
        self.buffers() + bytes as u64 <= self.buffers_max() / 4 * 3
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: MemoryLimit = MemoryLimit {
        bytes: 1 << 30,
        source: "the test",
    };

    #[test]
    fn a_large_ensemble_keeps_room_for_its_links() {
        let memory = MemoryState::default();
        memory.set_limit(LIMIT, 1 << 20);
        let kept = [3, 5, 7, 10_000].map(|members| {
            memory.members.store(members, Relaxed);
            LIMIT.budget() - memory.tree_budget(true).unwrap()
        });
        assert_eq!(kept, [0, 0, 1 << 20, LIMIT.budget() / 8]);
    }

    #[test]
    fn uses_that_grow_as_far_as_they_may_stay_within_the_limit_in_any_order() {
        let growing = [
            (Use::Writes, Account::Writes),
            (Use::Buffers, Account::Buffers),
            (Use::Snapshots, Account::SavedNodes),
            (Use::Caches, Account::LearnerQueues),
        ];

        for (tree_bytes, order) in (0..512).map(|n| (LIMIT.budget() * (n / 256), n % 256)) {
            let memory = MemoryState::default();
            memory.set_limit(LIMIT, 1 << 20);
            memory.ledger.set(Account::Tree, tree_bytes);

            for step in 0..4 {
                let (by, account) = growing[(order >> (2 * step)) as usize % 4];
                memory.ledger.set(account, memory.room(by));
            }

            let total: u64 = Use::ALL.map(|by| memory.ledger.used_by(by)).iter().sum();
            assert!(total + BASE_BYTES <= LIMIT.bytes, "order {order}: {total}");
        }
    }

    #[test]
    fn watches_do_not_grow_into_the_memory_of_waiting_writes() {
        let memory = MemoryState::default();
        memory.set_limit(LIMIT, 1 << 20);
        let idle = memory.watches_max().unwrap();

        memory.ledger.set(Account::Writes, WINDOW_BYTES_MAX as u64);
        assert_eq!(memory.watches_max(), Some(idle));

        let writes = memory.room(Use::Writes);
        memory.ledger.set(Account::Writes, writes);
        assert!(writes + memory.watches_max().unwrap() <= LIMIT.pool());
    }

    #[test]
    fn only_borrowing_writes_crowd_watches_and_only_near_their_limit() {
        let memory = MemoryState::default();
        memory.set_limit(LIMIT, 1 << 20);
        let are_crowded = |writes, watches| {
            memory.ledger.set(Account::Writes, writes);
            memory.publish(Memory::default(), watches);
            memory.do_writes_crowd_watches()
        };

        let half = LIMIT.budget() / 2;
        assert!(are_crowded(half, half));
        assert!(!are_crowded(half, 1 << 20));
        assert!(!are_crowded(memory.assured_writes(), LIMIT.budget()));
    }

    #[test]
    fn a_crowd_fits_in_what_nearly_full_buffers_leave() {
        let memory = MemoryState::default();
        memory.set_limit(LIMIT, 1 << 20);
        memory
            .ledger
            .set(Account::Connections, 50_000 * CONNECTION_BYTES);
        memory.publish(Memory::default(), 0);
        let quarter = memory.buffers_max() / 4;
        assert!(50_000 * memory.unmeasured_max() as u64 <= quarter);

        let share = |input, output| {
            memory.ledger.set(Account::Input, input);
            memory.ledger.set(Account::Buffers, output);
            [false, true].map(|is_held_back| memory.output_share(|| is_held_back))
        };
        let bytes = share(1, 3 * quarter)[0].expect("the buffers are nearly full");
        assert!(50_000 * bytes as u64 <= quarter);

        assert_eq!(share(0, 3 * quarter), [None, Some(bytes)]);
        assert_eq!(share(0, 2 * quarter), [None, None]);
        assert_eq!(share(3 * quarter, quarter / 4), [None, None]);
        assert_eq!(share(3 * quarter, quarter * 3 / 4), [Some(bytes); 2]);
    }

    #[test]
    fn resident_memory_outside_the_ledger_is_not_handed_out() {
        let memory = MemoryState::default();
        memory.set_limit(LIMIT, 1 << 20);
        let before = memory.room(Use::Snapshots);

        memory.set_resident(Some(BASE_BYTES + 1000));
        assert_eq!(memory.room(Use::Snapshots), before - 1000);
        memory.set_resident(None);
        assert_eq!(memory.room(Use::Snapshots), before);
    }

    #[test]
    fn a_large_maximum_frame_does_not_enlarge_the_window() {
        let windows = [1 << 20, 1 << 28].map(|frame_bytes_max| {
            let memory = MemoryState::default();
            memory.ledger.set(Account::Tree, LIMIT.budget() / 8 * 7);
            memory.set_limit(LIMIT, frame_bytes_max);
            memory.window()
        });
        assert_eq!(windows[0], windows[1]);
    }

    #[test]
    fn the_windows_of_all_members_fit_in_the_room_for_writes() {
        let memory = MemoryState::default();
        memory.members.store(15, Relaxed);
        memory.set_limit(LIMIT, 1 << 20);

        let held = 15 * WRITE_COPIES * memory.window();
        assert!(held > 0 && held as u64 <= memory.room(Use::Writes));
    }
}

//! Divides the memory limit among its uses, and counts them. `docs/guide/disk-space.md` lists the shares.

use super::held_buffers::HeldBuffers;
use crate::util::lock::lock;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use oxkeeper_machine::sync::{Arc, Mutex, Weak};
use oxkeeper_tree::Memory;
use std::sync::OnceLock;
use std::time::Duration;

/// The program, its stacks and its fixed buffers.
const BASE_BYTES: u64 = 8 << 20;
/// An idle connection, with its socket in the kernel.
pub(crate) const CONNECTION_BYTES: u64 = 4 << 10;
pub(crate) const TLS_CONNECTION_BYTES: u64 = 32 << 10;
/// A client that neither reads nor completes its request for this long is stuck.
const STUCK_MICROS: u64 = 2_000_000;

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
        self.bytes.saturating_sub(BASE_BYTES) / 20 * 17
    }

    /// The share of the budget from which the server warns.
    pub fn warning(&self) -> u64 {
        self.budget() / 5 * 4
    }

    /// What watches and connections together may take beyond the budget, so that a full server still serves locks and caches, and
    /// takes over the clients of a failed member.
    fn client_reserve(&self) -> u64 {
        self.bytes / 64 * 3
    }

    /// For the writes that this server's clients have in flight. Each is held several times, and by every member.
    pub(crate) fn window(&self) -> usize {
        self.share(256)
    }

    pub(crate) fn history(&self) -> usize {
        self.share(64)
    }

    pub(crate) fn backlog(&self) -> usize {
        self.share(32)
    }

    fn share(&self, divisor: u64) -> usize {
        usize::try_from(self.bytes / divisor).unwrap_or(usize::MAX)
    }
}

/// How busy the window for writes in flight is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Window {
    Open,
    /// Each connection may have one write in flight.
    Busy,
    /// Large writes wait.
    Full,
}

#[derive(Debug)]
struct Settings {
    limit: MemoryLimit,
    /// So that the largest request is served even if the tree is above the limit.
    buffers_min: u64,
}

/// Accounted bytes. The core publishes those of the tree and the watches. Without a limit, it allows everything.
#[derive(Debug, Default)]
pub(crate) struct MemoryState {
    settings: OnceLock<Settings>,
    live: AtomicU64,
    needed: AtomicU64,
    saved: AtomicU64,
    listings: AtomicU64,
    watches: AtomicU64,
    /// The sum of the connections' charges.
    pub connections: AtomicU64,
    /// The sum of all [`Buffered`], without shared buffers.
    buffers: AtomicUsize,
    pub held: Arc<HeldBuffers>,
    /// When a waiting read may next look for stuck clients, in microseconds.
    pub next_eviction: AtomicU64,
    pub in_flight: AtomicUsize,
}

impl MemoryState {
    pub fn set_limit(&self, limit: MemoryLimit, frame_bytes_max: usize) {
        let buffers_min = (limit.bytes / 32).max(4 * frame_bytes_max as u64);
        self.settings.get_or_init(|| Settings { limit, buffers_min });
    }

    #[inline]
    pub fn limit(&self) -> Option<MemoryLimit> {
        self.settings.get().map(|settings| settings.limit)
    }

    pub fn publish(&self, tree: Memory, watches: u64) {
        self.live.store(tree.live, Relaxed);
        self.needed.store(tree.needed(), Relaxed);
        self.saved.store(tree.saved, Relaxed);
        self.listings.store(tree.listings, Relaxed);
        self.watches.store(watches, Relaxed);
    }

    fn connection_bytes(&self) -> u64 {
        self.connections.load(Relaxed)
    }

    /// What counts against [`MemoryLimit::budget`], by use.
    pub fn uses(&self) -> [(&'static str, u64); 3] {
        let (tree, watches) = (self.needed.load(Relaxed), self.watches.load(Relaxed));
        [("tree", tree), ("watches", watches), ("connections", self.connection_bytes())]
    }

    pub fn used(&self) -> u64 {
        self.uses().iter().map(|(_, bytes)| bytes).sum()
    }

    pub fn buffers(&self) -> u64 {
        (self.buffers.load(Relaxed) + self.held.bytes()) as u64
    }

    /// What the others leave to the tree.
    pub fn tree_budget(&self) -> Option<u64> {
        Some(self.limit()?.budget().saturating_sub(self.watches.load(Relaxed) + self.connection_bytes()))
    }

    /// What small writes may add to a full tree.
    pub fn write_reserve(&self) -> u64 {
        self.limit().map_or(0, |limit| limit.bytes / 64)
    }

    /// For watches and connections. A tree that has outgrown the budget does not take their reserve.
    fn clients_max(&self, limit: MemoryLimit) -> u64 {
        limit.budget().saturating_sub(self.needed.load(Relaxed)) + limit.client_reserve()
    }

    /// Watches and connections each leave the other at least a sixth of their reserve.
    pub fn watches_max(&self) -> Option<u64> {
        let limit = self.limit()?;
        Some(self.clients_max(limit).saturating_sub(self.connection_bytes().max(limit.client_reserve() / 6)))
    }

    /// For the tree's encoded listings.
    pub fn listings_max(&self) -> usize {
        self.limit().map_or(usize::MAX, |limit| limit.share(32))
    }

    pub fn admits_connection(&self) -> bool {
        self.limit().is_none_or(|limit| {
            let watches = self.watches.load(Relaxed).max(limit.client_reserve() / 6);
            self.connection_bytes() + watches < self.clients_max(limit)
        })
    }

    /// Half of what is free, because buffers double when they grow. It includes the room for a second tree while that is unused.
    pub fn buffers_max(&self) -> u64 {
        self.half_of_rest(self.used().saturating_sub(self.live.load(Relaxed)) + self.saved.load(Relaxed))
    }

    /// What may be queued for a learner. One that is receiving a snapshot will hold it together with two trees.
    pub fn lag_max(&self, is_sending_snapshot: bool) -> u64 {
        if is_sending_snapshot { self.half_of_rest(self.used()) } else { self.buffers_max() }
    }

    /// Whether several snapshots in progress have saved more nodes than there is room for.
    pub fn has_saved_too_much(&self) -> bool {
        self.saved.load(Relaxed).saturating_sub(self.live.load(Relaxed)) / 2 > self.half_of_rest(self.used())
    }

    fn half_of_rest(&self, taken: u64) -> u64 {
        let taken = taken + self.listings.load(Relaxed);
        let rest = |of: &Settings| (of.limit.bytes.saturating_sub(BASE_BYTES + taken) / 2).max(of.buffers_min);
        self.settings.get().map_or(u64::MAX, rest)
    }

    /// Whether the connections' buffers exceed this fraction of their limit.
    #[inline]
    pub fn are_buffers_above(&self, divisor: u64) -> bool {
        self.buffers() > 0 && self.buffers() > self.buffers_max() / divisor
    }

    #[inline]
    pub fn window(&self) -> Window {
        match (self.in_flight.load(Relaxed), self.limit().map_or(usize::MAX, |limit| limit.window())) {
            (bytes, window) if bytes <= window => Window::Open,
            (bytes, window) if bytes / 2 <= window => Window::Busy,
            _ => Window::Full,
        }
    }
}

/// The memory that one connection holds beyond an idle one's.
#[derive(Debug, Default)]
pub(crate) struct Buffered {
    /// Input, unsent output and identities, which the I/O thread sets.
    own: AtomicUsize,
    /// Set under the outbox's lock.
    outbox: AtomicUsize,
    /// Output that the core withholds until a sliced read is complete.
    backlog: AtomicUsize,
    /// Since when it has held any, in microseconds.
    since: AtomicU64,
    /// When the client last made progress, in microseconds. The maximum while it waits for the server.
    pub progress_at: AtomicU64,
    pub has_unsent: AtomicBool,
    pub socket: Mutex<Weak<TcpStream>>,
}

impl Buffered {
    /// Without shared buffers, which [`HeldBuffers`] counts.
    pub fn bytes(&self) -> usize {
        self.own.load(Relaxed) + self.outbox.load(Relaxed) + self.backlog.load(Relaxed)
    }

    pub fn is_stuck(&self, now: u64) -> bool {
        let idle = self.age(now).min(now.saturating_sub(self.progress_at.load(Relaxed)));
        if idle < STUCK_MICROS {
            return false;
        }

        // A socket becomes writable only once much of its buffer is free, and its thread may be late, so ask the kernel.
        let socket = lock(&self.socket).upgrade().filter(|_| self.has_unsent.load(Relaxed));
        !socket.is_some_and(|socket| socket.is_draining(Duration::from_micros(STUCK_MICROS)))
    }

    /// For how long it has held any, in microseconds.
    pub fn age(&self, now: u64) -> u64 {
        now.saturating_sub(self.since.load(Relaxed))
    }

    pub fn has_outbox(&self) -> bool {
        self.outbox.load(Relaxed) > 0
    }

    /// Returns whether it has grown.
    #[inline]
    pub fn set_own(&self, memory: &MemoryState, bytes: usize, now: impl FnOnce() -> u64) -> bool {
        self.set(&self.own, memory, bytes, now)
    }

    pub fn set_backlog(&self, memory: &MemoryState, bytes: usize, now: impl FnOnce() -> u64) -> bool {
        self.set(&self.backlog, memory, bytes, now)
    }

    pub fn set_outbox(&self, memory: &MemoryState, bytes: usize, now: impl FnOnce() -> u64) -> bool {
        self.set(&self.outbox, memory, bytes, now)
    }

    #[inline]
    fn set(&self, part: &AtomicUsize, memory: &MemoryState, bytes: usize, now: impl FnOnce() -> u64) -> bool {
        let before = part.load(Relaxed);
        if before != bytes {
            if self.bytes() == 0 {
                self.since.store(now(), Relaxed);
            }
            part.store(bytes, Relaxed);
            memory.buffers.fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
        bytes > before
    }
}

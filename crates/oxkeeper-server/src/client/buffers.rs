//! Bounds the memory that all connections hold together, including the unsent output in their
//! sockets.
//!
//! From half of the limit, a client must read its responses before it gets more, and large
//! responses wait for room. Near the limit, each connection gets only its [share](super::output). Only
//! clients that make no progress are closed to make room. Beyond the limit they go first, then the
//! writers that keep the queue of writes full, and then the connections that have held the most for
//! longest. Their sessions survive.

use super::port::ClientPort;
use crate::shared::connection::handle::{ConnectionHandle, Notice};
use crate::shared::connection::restriction::Restriction;
use crate::shared::state::{KEPT_BYTES_MAX, Waiting};
use crate::util::lock::lock;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_types::Id;
use std::cmp::Reverse;

/// Identities up to this size are part of an idle connection's cost.
const SMALL_IDENTITIES_BYTES: usize = 1 << 10;

/// A stuck client that holds less is not closed for a waiting read, unless it has let output back
/// up into its socket.
const STUCK_BYTES_MIN: u64 = 256 << 10;

/// A connection that holds less is closed last, even if it is stuck.
const NEGLIGIBLE_BYTES: u64 = 8 << 10;
const EVICTION_INTERVAL_MICROS: u64 = 100_000;

struct Holder {
    link: Arc<ConnectionHandle>,
    /// The most that closing it frees, which excludes the buffers that the tree still has.
    bytes: u64,
    is_backlogged: bool,
}

impl Holder {
    /// The highest is closed first. A quiet client's one large write comes after the writers that
    /// keep the queue full, however little each of those holds, if `backlog_suffices` to make room.
    fn rank(&self, now: u64, backlog_suffices: bool) -> ([bool; 4], u128) {
        let buffered = &self.link.buffered;
        let weight = u128::from(self.bytes) * u128::from(buffered.age(now) + 1);
        let is_large = self.bytes >= NEGLIGIBLE_BYTES;
        let is_backlogged = self.is_backlogged && backlog_suffices;

        let criteria = [
            is_large || is_backlogged,
            buffered.is_stuck(now),
            is_large && (is_backlogged || buffered.has_unsent.load(Relaxed)),
            is_backlogged,
        ];
        (criteria, weight)
    }
}

impl ClientPort {
    /// Charges an outbox to the memory limit, unless an idle connection may hold as much. The caller
    /// holds its lock. Returns whether it has grown.
    #[inline]
    pub(crate) fn count_outbox(&self, link: &ConnectionHandle, waiting: &Waiting<Notice>) -> bool {
        let bytes = Some(waiting.bytes.capacity()).filter(|bytes| *bytes > KEPT_BYTES_MAX);
        let now = || self.serving.clock.micros();
        link.buffered
            .set_outbox(&self.core.memory.ledger, bytes.unwrap_or(0), now)
    }

    /// Evicts the connections with the largest outboxes if those exceed their limit. Closing stuck
    /// clients would not help: their memory returns only after the core's round.
    pub(crate) fn evict_if_outboxes_full(&self) {
        let memory = &self.core.memory;
        let bytes_max = memory.outboxes_max();
        if memory.outboxes() <= bytes_max {
            return;
        }

        let mut links = Vec::from_iter(lock(&self.links).values().cloned());
        links.sort_by_cached_key(|link| Reverse(link.buffered.outbox()));
        for link in links {
            if memory.outboxes() <= with_slack(bytes_max) {
                break;
            }
            if link.buffered.outbox() > 0 {
                self.restrict(&link, Restriction::Evicted);
            }
        }
    }

    /// Returns the memory of an outbox that has been drained.
    #[inline]
    pub(super) fn recount_outbox(&self, link: &ConnectionHandle) {
        if link.buffered.outbox() > 0 {
            link.outbox.inspect(|waiting| {
                self.count_outbox(link, waiting);
            });
        }
    }

    /// Evicts connections if the buffers exceed their limit. Returns all connections that have been
    /// chosen to close and are still open.
    pub(crate) fn evict_if_short(&self) -> Vec<Arc<ConnectionHandle>> {
        let memory = &self.core.memory;
        if memory.are_buffers_full() {
            self.evict(memory.buffers_max(), |_| true)
        } else {
            Vec::new()
        }
    }

    /// Makes room for an overdue read by evicting stuck clients, at most once per interval.
    pub(super) fn evict_stuck(&self) {
        let now = self.serving.clock.micros();
        let memory = &self.core.memory;
        if now >= memory.next_eviction.load(Relaxed) {
            memory
                .next_eviction
                .store(now + EVICTION_INTERVAL_MICROS, Relaxed);
            self.evict(memory.buffers_half(), |holder| {
                let buffered = &holder.link.buffered;
                let holds_much = holder.bytes >= STUCK_BYTES_MIN
                    || holder.bytes >= NEGLIGIBLE_BYTES && buffered.in_socket() > 0;
                holds_much && buffered.is_stuck(now)
            });
        }
    }

    fn holders(&self) -> Vec<Holder> {
        let shared = self.core.memory.held().by_connection();
        let holder = |link: &Arc<ConnectionHandle>| {
            let bytes = link.buffered.kept() + shared.get(&link.conn).unwrap_or(&0);
            (bytes > 0).then(|| Holder {
                link: link.clone(),
                bytes: bytes as u64,
                is_backlogged: link.buffered.is_backlogged.load(Relaxed),
            })
        };

        lock(&self.links).values().filter_map(holder).collect()
    }

    /// Marks connections for closing, by [rank](Holder::rank), until the others hold at most
    /// `bytes_max`. Returns them with those that were marked before.
    ///
    /// It frees less than it expects if other connections hold the same shared buffers. The next
    /// call then continues.
    fn evict(
        &self,
        bytes_max: u64,
        may_evict: impl Fn(&Holder) -> bool,
    ) -> Vec<Arc<ConnectionHandle>> {
        let (evicted, mut others): (Vec<_>, Vec<_>) = self
            .holders()
            .into_iter()
            .partition(|holder| holder.link.restriction.get() == Restriction::Evicted);
        let closing: u64 = evicted.iter().map(|holder| holder.bytes).sum();
        let mut evicted = Vec::from_iter(evicted.into_iter().map(|holder| holder.link));

        let mut bytes = self.core.memory.kept_buffers().saturating_sub(closing);
        let now = self.serving.clock.micros();
        if bytes <= bytes_max {
            return evicted;
        }

        let target = with_slack(bytes_max);
        others.retain(may_evict);

        // In an overload, the writes of light clients wait in the queue too.
        let backlogged = others.iter().filter(|holder| holder.is_backlogged);
        let backlog_suffices = backlogged.map(|holder| holder.bytes).sum::<u64>() >= bytes - target;

        others.sort_by_cached_key(|holder| Reverse(holder.rank(now, backlog_suffices)));
        for holder in others {
            if bytes <= target {
                break;
            }
            bytes = bytes.saturating_sub(holder.bytes);
            self.restrict(&holder.link, Restriction::Evicted);
            evicted.push(holder.link);
        }

        evicted
    }

    /// Frees the outbox, and marks it as overflowed so that the core adds no more output.
    pub(super) fn discard_outbox(&self, link: &ConnectionHandle) {
        link.outbox.put(|waiting| {
            waiting.bytes = Vec::new();
            waiting.overflowed = true;
            link.buffered.set_outbox(&self.core.memory.ledger, 0, || 0);
        });
    }
}

/// Where an eviction stops, so that the next request does not repeat its scan.
fn with_slack(bytes_max: u64) -> u64 {
    bytes_max / 8 * 7
}

/// The memory that these identities take beyond an idle connection's cost.
pub(super) fn identity_bytes(ids: &[Id]) -> usize {
    let bytes: usize = ids
        .iter()
        .map(|id| size_of::<Id>() + id.scheme.len() + id.id.len())
        .sum();
    bytes.saturating_sub(SMALL_IDENTITIES_BYTES)
}

//! Bounds the memory that all connections hold together.
//!
//! From half of the limit, a client must read its responses before it gets more, and large responses wait for room. Beyond the
//! limit, the connections that have held the most for longest are closed. Their sessions survive.

use super::connection::Connection;
use super::io_thread::Buffers;
use super::large_read::LargeRead;
use super::port::ClientPort;
use crate::shared::connection::handle::{ConnectionHandle, Notice};
use crate::shared::memory::Buffered;
use crate::shared::state::Waiting;
use crate::util::lock::lock;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_types::limits::OUTBOX_BYTES_HIGH;
use oxkeeper_types::{Id, OpCode};
use std::cmp::Reverse;

/// A smaller outbox is about to be drained, and is not worth counting.
pub(super) const SMALL_OUTPUT_BYTES: usize = 16 << 10;
/// Identities up to this size are part of an idle connection's cost.
const SMALL_IDENTITIES_BYTES: usize = 1 << 10;
/// A client that holds a large buffer for this long gives way to one that has waited as long.
const STALE_MICROS: u64 = 1_000_000;
const STALE_BYTES_MIN: usize = 256 << 10;
const RETRY_MICROS: u64 = 5000;

/// A read whose large response waits for room. Times are in microseconds.
pub(super) struct DelayedRead {
    since: u64,
    retry_at: u64,
    has_evicted: bool,
}

impl ClientPort {
    /// The caller holds the outbox's lock. Returns whether it has grown.
    #[inline]
    pub(crate) fn count_outbox(&self, link: &ConnectionHandle, waiting: &Waiting<Notice>) -> bool {
        let bytes = waiting.bytes.capacity();
        bytes > SMALL_OUTPUT_BYTES && link.buffered.set_outbox(&self.core.memory, bytes, || self.serving.clock.micros())
    }

    /// Returns all connections that have been chosen to close and are still open.
    pub(crate) fn evict_if_short(&self) -> Vec<Arc<ConnectionHandle>> {
        let memory = &self.core.memory;
        if memory.are_buffers_above(1) { self.evict(memory.buffers_max(), |_| true) } else { Vec::new() }
    }

    fn evict(&self, bytes_max: u64, may_evict: impl Fn(&Buffered) -> bool) -> Vec<Arc<ConnectionHandle>> {
        let holders = Vec::from_iter(lock(&self.links).values().filter(|link| link.buffered.bytes() > 0).cloned());
        let (mut evicted, mut others): (Vec<_>, Vec<_>) =
            holders.into_iter().partition(|link| link.buffered.is_evicted.load(Relaxed));
        let mut bytes: u64 = others.iter().map(|link| link.buffered.bytes() as u64).sum();
        let now = self.serving.clock.micros();
        if bytes <= bytes_max {
            return evicted;
        }
        others.retain(|link| may_evict(&link.buffered));
        others.sort_by_cached_key(|link| Reverse(link.buffered.weight(now)));
        for link in others {
            // Some slack, so that the next request does not repeat this scan.
            if bytes <= bytes_max / 8 * 7 {
                break;
            }
            bytes = bytes.saturating_sub(link.buffered.bytes() as u64);
            link.buffered.is_evicted.store(true, Relaxed);
            self.discard_outbox(&link);
            self.io[link.thread].tell(&mut vec![link.conn]);
            evicted.push(link);
        }
        evicted
    }

    /// Nothing is added afterwards.
    fn discard_outbox(&self, link: &ConnectionHandle) {
        link.outbox.put(|waiting| {
            (waiting.bytes, waiting.overflowed) = (Vec::new(), true);
            link.buffered.set_outbox(&self.core.memory, 0, || 0);
        });
    }
}

pub(super) fn identity_bytes(ids: &[Id]) -> usize {
    let bytes: usize = ids.iter().map(|id| size_of::<Id>() + id.scheme.len() + id.id.len()).sum();
    bytes.saturating_sub(SMALL_IDENTITIES_BYTES)
}

impl Connection {
    /// Whether the client must read some of its output before it is served further.
    #[inline]
    pub(super) fn has_too_much_output(&self, port: &ClientPort) -> bool {
        let bytes = self.sender.waiting();
        bytes > SMALL_OUTPUT_BYTES && (bytes > OUTBOX_BYTES_HIGH || port.core.memory.are_buffers_above(2))
    }

    /// Whether a read with a large response must be repeated later. The wait is bounded, because it holds up the client's pings.
    pub(super) fn delays_large_response(&mut self, port: &ClientPort, scratch: &mut Buffers, op: OpCode) -> bool {
        let (memory, now) = (&port.core.memory, port.serving.clock.micros());
        // Restoring watches twice would lose the events that the first time found.
        if !memory.are_buffers_above(2) || matches!(op, OpCode::SetWatches | OpCode::SetWatches2) {
            return false;
        }
        let delayed = self.delayed_read.get_or_insert(DelayedRead { since: now, retry_at: 0, has_evicted: false });
        if now - delayed.since >= 2 * STALE_MICROS {
            return false;
        }
        if now - delayed.since >= STALE_MICROS && !std::mem::replace(&mut delayed.has_evicted, true) {
            port.evict(memory.buffers_max() / 2, |held| {
                held.bytes() >= STALE_BYTES_MIN && held.age(now) >= STALE_MICROS
            });
        }
        if now >= delayed.retry_at {
            delayed.retry_at = now + RETRY_MICROS;
            scratch.timers.push(Reverse((delayed.retry_at, self.link.conn)));
        }
        true
    }

    /// Call this after each turn. Returns whether the connection holds more than before.
    #[inline]
    pub(super) fn count_buffers(&self, port: &ClientPort, input_bytes: usize) -> bool {
        let (buffered, memory, now) = (&self.link.buffered, &port.core.memory, || port.serving.clock.micros());
        if buffered.has_outbox() {
            self.link.outbox.inspect(|waiting| {
                let bytes = if waiting.bytes.is_empty() { 0 } else { waiting.bytes.capacity() };
                buffered.set_outbox(memory, bytes, now);
            });
        }
        let read_bytes = if let LargeRead::Running(running) = &self.large_read { running.bytes() } else { 0 };
        buffered.set_own(memory, input_bytes + self.sender.memory() + read_bytes + self.identity_bytes, now)
    }

    pub(super) fn release_buffers(&self, port: &ClientPort) {
        port.discard_outbox(&self.link);
        self.link.buffered.set_own(&port.core.memory, 0, || 0);
        port.core.memory.connections.fetch_sub(1, Relaxed);
    }
}

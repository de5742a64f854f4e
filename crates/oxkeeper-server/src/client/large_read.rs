//! A read that does not fit in one turn is served in slices, one per turn.
//!
//! Meanwhile the connection takes no other request and leaves its outbox alone, so the response
//! precedes the events of all later changes. Each I/O thread runs one such read at a time, which
//! bounds the views that writes must preserve.

use super::port::ClientPort;
use crate::shared::views::ViewGuard;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::{AtomicBool, Ordering::Relaxed};
use oxkeeper_replica::read::SlicedRead;
use oxkeeper_types::{ConnId, Millis};
use std::collections::VecDeque;

#[derive(Default)]
pub(super) enum LargeRead {
    #[default]
    None,
    /// The next request is one, and has had to wait for another connection's.
    Waiting,
    Running(Box<Running>),
}

pub(super) struct Running {
    pub read: SlicedRead,
    pub _view: ViewGuard,
    /// When the request arrived and when the read began, in microseconds.
    pub times: (u64, u64),
    pub precedence: Precedence,
}

/// Only the read that has precedence may outgrow its thread's part of a quarter of the buffers. Those of
/// several threads would otherwise fill the buffers before any could be sent.
#[derive(Default)]
pub(super) struct Precedence(Option<Arc<AtomicBool>>);

impl Drop for Precedence {
    fn drop(&mut self) {
        if let Some(is_taken) = &self.0 {
            is_taken.store(false, Relaxed);
        }
    }
}

impl Precedence {
    /// Returns whether the read may grow.
    pub(super) fn claim_room(&mut self, port: &ClientPort, read: &SlicedRead) -> bool {
        let memory = &port.core.memory;
        let (bytes, buffers) = (read.bytes() as u64, memory.buffers());
        let buffers_max = memory.buffers_max();
        let quarter = buffers_max / 4;

        // Overflowing buffers would close clients that are reading. But the first quarter may belong
        // to reads that wait for this one.
        let is_about_to_overflow = buffers > buffers_max - quarter / 2;
        if is_about_to_overflow && buffers > bytes + quarter {
            return false;
        }
        if self.0.is_some() || bytes <= quarter / port.io.len().max(1) as u64 {
            return true;
        }

        let is_taken = &port.is_precedence_taken;
        if !is_taken.swap(true, Relaxed) {
            self.0 = Some(is_taken.clone());
        }
        self.0.is_some()
    }
}

/// Admits one thread's large reads in order.
#[derive(Default)]
pub(crate) struct LargeReads {
    pub is_running: bool,
    /// Of the running read.
    deadline: Millis,
    waiting: VecDeque<(ConnId, Millis)>,
}

impl LargeReads {
    /// Starts the connection's read, or queues it if it is not its turn. It `has_waited` if it has
    /// been queued before. It must not wait for room after `deadline`.
    pub(super) fn try_begin(&mut self, conn: ConnId, has_waited: bool, deadline: Millis) -> bool {
        let is_queued = has_waited && self.waiting.iter().any(|(queued, _)| *queued == conn);
        let would_overtake = !has_waited && !self.waiting.is_empty();
        if !self.is_running && !is_queued && !would_overtake {
            self.is_running = true;
            self.deadline = deadline;
            return true;
        }

        if !has_waited {
            self.waiting.push_back((conn, deadline));
        } else if !is_queued {
            // It was first in line, and then had to wait for the core.
            self.waiting.push_front((conn, deadline));
        }
        false
    }

    /// Whether the running read must grow even without room. It also holds up the queued reads,
    /// whose sessions may be shorter.
    pub(super) fn is_overdue(&self, now: Millis) -> bool {
        now >= self.deadline || self.waiting.iter().any(|(_, deadline)| now >= *deadline)
    }

    /// The connection that may begin its read now.
    pub(super) fn next(&mut self) -> Option<ConnId> {
        if self.is_running {
            None
        } else {
            self.waiting.pop_front().map(|(conn, _)| conn)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paused_read_is_overdue_at_the_deadline_of_a_queued_one() {
        let mut reads = LargeReads::default();
        assert!(reads.try_begin(ConnId(1), false, Millis(5000)));
        assert!(!reads.is_overdue(Millis(4999)));
        assert!(reads.is_overdue(Millis(5000)));

        assert!(!reads.try_begin(ConnId(2), false, Millis(700)));
        assert!(!reads.is_overdue(Millis(699)));
        assert!(reads.is_overdue(Millis(700)));
    }
}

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

/// A paused read holds up its thread's other large reads, whose sessions may be short.
const PAUSE_MAX: Millis = Millis(500);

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
    /// Returns whether the read may grow. It gets precedence once the other buffers leave half free,
    /// or else after a short pause.
    pub(super) fn claim_room(
        &mut self,
        port: &ClientPort,
        read: &SlicedRead,
        paused: Millis,
    ) -> bool {
        let memory = &port.core.memory;
        let bytes = read.bytes() as u64;
        let share = memory.buffers_max() / 4 / port.io.len().max(1) as u64;
        if self.0.is_some() || bytes <= share {
            return true;
        }

        let has_room = memory.buffers().saturating_sub(bytes) <= memory.buffers_half();
        let is_taken = &port.is_precedence_taken;
        if (has_room || paused >= PAUSE_MAX) && !is_taken.swap(true, Relaxed) {
            self.0 = Some(is_taken.clone());
        }
        self.0.is_some()
    }
}

/// Admits one thread's large reads in order.
#[derive(Default)]
pub(crate) struct LargeReads {
    pub is_running: bool,
    waiting: VecDeque<ConnId>,
}

impl LargeReads {
    /// Starts the connection's read, or queues it if it is not its turn. It `has_waited` if it has
    /// been queued before.
    pub(super) fn try_begin(&mut self, conn: ConnId, has_waited: bool) -> bool {
        let is_queued = has_waited && self.waiting.contains(&conn);
        let would_overtake = !has_waited && !self.waiting.is_empty();
        if !self.is_running && !is_queued && !would_overtake {
            self.is_running = true;
            return true;
        }

        if !has_waited {
            self.waiting.push_back(conn);
        } else if !is_queued {
            // It was first in line, and then had to wait for the core.
            self.waiting.push_front(conn);
        }
        false
    }

    /// The connection that may begin its read now.
    pub(super) fn next(&mut self) -> Option<ConnId> {
        if self.is_running {
            None
        } else {
            self.waiting.pop_front()
        }
    }
}

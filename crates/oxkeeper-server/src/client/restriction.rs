//! Paces the clients that a shortage has denied a request. Some recipes retry, and some clients
//! reconnect, without any delay.

use super::connection::{Connection, Turn};
use super::io_thread::Buffers;
use super::port::ClientPort;
use super::requests::End;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::connection::restriction::Restriction;
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_replica::read::ReadDone;
use oxkeeper_types::ErrorCode;
use std::cmp::Reverse;
use std::ops::ControlFlow::{self, Break, Continue};

const PAUSE_MICROS: u64 = 50_000;
const CLOSE_DELAY_MICROS: u64 = 1_000_000;

/// Neither takes more than this fraction of the session timeout.
const TIMEOUT_DIVISOR: u64 = 16;

const WRITE_DENIED: &str =
    "the memory or the disk is full, and its write exceeds its share of the reserve";

const WATCH_DENIED: &str = "there is no memory for its watches (memoryLimitInMb)";

const EVICTED: &str = "memory is short, and its unread responses or unfinished requests take the \
                       most (memoryLimitInMb)";

/// Whether a read failed because there is no memory for its watch. Such a response is never sent:
/// caches ignore the error, and would wait for events that never come.
#[inline]
pub(crate) fn is_watch_denied(done: ReadDone) -> bool {
    done.error == ErrorCode::NotReadOnly
}

impl ClientPort {
    /// Imposes a restriction from any thread, and wakes the connection to enforce it.
    #[cold]
    pub(crate) fn restrict(&self, link: &ConnectionHandle, restriction: Restriction) {
        link.restriction.raise(restriction);
        if restriction >= Restriction::WatchDenied {
            self.discard_outbox(link);
        }
        self.io[link.thread].tell(&mut vec![link.conn]);
    }
}

impl Connection {
    /// For a read that the I/O thread has served. The responses before it are still sent.
    #[cold]
    pub(super) fn deny_watch(&self, port: &ClientPort) -> End {
        self.link.restriction.raise(Restriction::WatchDenied);
        port.io[self.link.thread].tell(&mut vec![self.link.conn]);

        End::Because(WATCH_DENIED.into())
    }

    /// Ends the turn, or returns whether it may take input.
    #[cold]
    pub(super) fn enforce_restriction(
        &mut self,
        port: &ClientPort,
        scratch: &mut Buffers,
    ) -> ControlFlow<Turn, bool> {
        let restriction = self.link.restriction.get();
        let reason = match restriction {
            Restriction::None => return Continue(true),
            Restriction::Paused => {
                return Continue(
                    self.has_waited(port, scratch, PAUSE_MICROS)
                        && self.link.restriction.end_pause(),
                );
            }
            Restriction::WriteDenied => WRITE_DENIED,
            Restriction::WatchDenied => WATCH_DENIED,
            Restriction::Evicted => EVICTED,
        };

        self.drops_backlog = true;
        self.finish(port, End::Because(reason.into()));

        // A large read in progress would hold up those of other connections.
        self.abandon_large_read(&mut scratch.large_reads);

        let is_due = restriction == Restriction::Evicted
            || self.peer_closed
            || self.has_waited(port, scratch, CLOSE_DELAY_MICROS);
        Break(if is_due { Turn::Closed } else { Turn::Open })
    }

    /// Whether a wait of `micros`, or less with a short session timeout, is over. The first call
    /// starts the wait.
    fn has_waited(&mut self, port: &ClientPort, scratch: &mut Buffers, micros: u64) -> bool {
        let now = port.serving.clock.micros();
        if self.restricted_until.is_none() {
            let timeout =
                u64::from(self.link.figures.timeout_ms.load(Relaxed).unsigned_abs()) * 1000;
            let until = now + micros.min(timeout / TIMEOUT_DIVISOR);

            self.restricted_until = Some(until);
            scratch.timers.push(Reverse((until, self.link.conn)));
        }

        self.restricted_until
            .take_if(|until| now >= *until)
            .is_some()
    }
}

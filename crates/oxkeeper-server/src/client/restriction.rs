//! What a shortage imposes on a connection. A denied client is paced, because some recipes
//! retry, and some clients reconnect, without any delay.

use super::end::End;
use super::gate::wait_max;
use super::port::ClientPort;
use crate::shared::connection::handle::ConnectionHandle;
use crate::shared::connection::restriction::Restriction;
use oxkeeper_replica::read::ReadDone;
use oxkeeper_types::{ErrorCode, Millis};

pub(super) const PAUSE: Millis = Millis(50);
pub(super) const CLOSE_DELAY: Millis = Millis(1000);

pub(super) const WRITE_DENIED: &str =
    "the memory or the disk is full, and its write exceeds its share of the reserve";

pub(super) const WATCH_DENIED: &str = "there is no memory for its watches (memoryLimitInMb)";

pub(super) const EVICTED: &str = "memory is short, and its unread responses or unfinished requests take the \
                       most (memoryLimitInMb)";

/// A denied client needs most of its time to reconnect and retry.
pub(super) fn shortened(delay: Millis, link: &ConnectionHandle) -> Millis {
    delay.min(Millis(wait_max(link.timeout()).0 / 3))
}

/// Whether a read failed because there is no memory for its watch. The connection then closes:
/// caches ignore the error, and would wait for events that never come.
#[inline]
pub(crate) fn is_watch_denied(done: ReadDone) -> bool {
    done.error == ErrorCode::NotReadOnly
}

/// For a read that the I/O thread has served. The responses before it are still sent.
#[cold]
pub(super) fn deny_watch(link: &ConnectionHandle) -> End {
    link.restriction.raise(Restriction::WatchDenied);
    End::Because(WATCH_DENIED.into())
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

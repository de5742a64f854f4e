//! Which of this server's client writes wait, so that the ensemble's queues stay bounded.
//! `peer::quorum::flow_control` decides. [`WritePause::Large`] holds back the heavy writers.

use oxkeeper_machine::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use oxkeeper_proto::internal::WritePause;

/// The pause that keeps a queue below its limit. The gaps leave room for the writes that are
/// already in flight.
pub(crate) fn pause_for(bytes: usize, limit: usize) -> WritePause {
    if bytes > limit / 8 * 7 {
        WritePause::All
    } else if bytes > limit / 2 {
        WritePause::Large
    } else {
        WritePause::None
    }
}

#[derive(Debug, Default)]
pub(crate) struct SharedPause(AtomicUsize);

impl SharedPause {
    #[inline]
    pub(crate) fn get(&self) -> WritePause {
        WritePause::LEVELS[self.0.load(Relaxed)]
    }

    pub(crate) fn set(&self, pause: WritePause) {
        self.0.store(pause as usize, Relaxed);
    }
}

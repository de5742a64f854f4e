//! What a shortage of memory or disk space imposes on one connection. Any thread sets it, and
//! `client::restriction` enforces it.

use oxkeeper_machine::sync::atomic::{AtomicU8, Ordering::Relaxed};

/// In order of precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Restriction {
    None,
    /// A write was refused, and further input waits briefly.
    Paused,
    /// It closes after a delay, so that the client retries a write.
    WriteDenied,
    /// The same for a read with a watch.
    WatchDenied,
    /// It closes at once, to free its buffers.
    Evicted,
}

#[derive(Debug, Default)]
pub(crate) struct AtomicRestriction(AtomicU8);

impl AtomicRestriction {
    #[inline]
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Relaxed) != Restriction::None as u8
    }

    pub(crate) fn get(&self) -> Restriction {
        use Restriction::{Evicted, None, Paused, WatchDenied, WriteDenied};
        [None, Paused, WriteDenied, WatchDenied, Evicted][usize::from(self.0.load(Relaxed))]
    }

    pub(crate) fn closes(&self) -> bool {
        self.get() > Restriction::Paused
    }

    pub(crate) fn raise(&self, restriction: Restriction) {
        self.0.fetch_max(restriction as u8, Relaxed);
    }

    /// Returns false if the restriction has been raised meanwhile.
    pub(crate) fn end_pause(&self) -> bool {
        self.0
            .compare_exchange(
                Restriction::Paused as u8,
                Restriction::None as u8,
                Relaxed,
                Relaxed,
            )
            .is_ok()
    }
}

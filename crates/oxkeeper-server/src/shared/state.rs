//! The replicated state behind a reader-writer lock, and the outbox of each connection.
//!
//! **A client never sees new data before the watch event that announces it.** The core fills the
//! outboxes while it holds the write lock. A connection reads through
//! [`SharedState::read_after_drain`], which takes the read lock and then drains the outbox ahead of
//! any response. A connection that has lent its sender to the core ([`Lent`]) takes it back before
//! it reads. `tests/state_model.rs` checks every interleaving; locks come from `super::primitives`
//! so that it can substitute loom's.

use super::primitives::{
    AtomicBool, Mutex, MutexGuard, Ordering, RwLock, RwLockReadGuard, RwLockWriteGuard,
};
use oxkeeper_proto::internal::Splices;

/// The state that readers share and the core changes.
#[derive(Debug)]
pub struct SharedState<S> {
    state: RwLock<S>,
}

/// A slot through which a connection's I/O thread lends a value to other threads.
#[derive(Debug)]
pub struct Lent<T>(Mutex<Option<T>>);

/// A connection's queued output. The core fills it, and the connection's I/O thread drains it.
#[derive(Debug)]
pub struct Outbox<N> {
    /// With the shared buffers of pipelined reads. [`Waiting`] is released and cannot grow.
    waiting: Mutex<(Waiting<N>, Splices)>,
    /// Whether `waiting` is non-empty, so that reads can skip the lock. Written only under the
    /// lock.
    any: AtomicBool,
}

/// The content of an outbox.
#[derive(Debug)]
pub struct Waiting<N> {
    /// Whole frames.
    pub bytes: Vec<u8>,
    pub frames: usize,
    /// How many of the frames are responses, as opposed to watch events.
    pub replies: usize,
    /// State changes, in order. They take effect after the bytes.
    pub notices: Vec<N>,
    /// Memory is short: the bytes were dropped and the connection must be closed.
    pub overflowed: bool,
}

impl<N> Default for Waiting<N> {
    fn default() -> Waiting<N> {
        Waiting {
            bytes: Vec::new(),
            frames: 0,
            replies: 0,
            notices: Vec::new(),
            overflowed: false,
        }
    }
}

/// What [`Outbox::drain`] returns in addition to the bytes.
#[derive(Debug)]
pub struct Drained<N> {
    pub frames: usize,
    pub replies: usize,
    pub notices: Vec<N>,
    pub overflowed: bool,
}

/// An outbox frees an empty buffer larger than this, so that an idle connection holds little
/// memory.
pub(crate) const KEPT_BYTES_MAX: usize = 512;

impl<S> SharedState<S> {
    pub fn new(state: S) -> SharedState<S> {
        SharedState {
            state: RwLock::new(state),
        }
    }

    /// Takes the read lock, then drains `outbox` into `out`. Responses may be appended until the
    /// guard is dropped.
    pub fn read_after_drain<'a, N>(
        &'a self,
        outbox: &Outbox<N>,
        out: &mut Vec<u8>,
    ) -> (RwLockReadGuard<'a, S>, Drained<N>) {
        let state = self.read();
        let drained = outbox.drain(out);
        (state, drained)
    }

    /// The read lock, for uses that respond to no client: prep, reports, snapshots.
    pub fn read(&self) -> RwLockReadGuard<'_, S> {
        // In an embedded server a panic unwinds, and no client may see the half-applied
        // transaction.
        self.state
            .read()
            .unwrap_or_else(|_| panic!("the core panicked while it changed the tree"))
    }

    /// The read lock, if it is available without blocking.
    pub fn try_read(&self) -> Option<RwLockReadGuard<'_, S>> {
        self.state.try_read().ok()
    }

    pub(crate) fn raw_lock(&self) -> &RwLock<S> {
        &self.state
    }

    /// The write lock. The core must fill the outboxes before it releases it.
    pub fn write(&self) -> RwLockWriteGuard<'_, S> {
        self.state
            .write()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

impl<T> Default for Lent<T> {
    fn default() -> Lent<T> {
        Lent(Mutex::new(None))
    }
}

impl<T> Lent<T> {
    pub fn lend(&self, value: T) {
        *self.lock() = Some(value);
    }

    /// Waits for any current borrower.
    pub fn take_back(&self) -> Option<T> {
        self.lock().take()
    }

    /// Runs `using` on the value, or returns `None` if it is not lent out.
    pub fn with<R>(&self, using: impl FnOnce(&mut T) -> R) -> Option<R> {
        self.lock().as_mut().map(using)
    }

    fn lock(&self) -> MutexGuard<'_, Option<T>> {
        self.0
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

impl<N> Default for Outbox<N> {
    fn default() -> Outbox<N> {
        Outbox {
            waiting: Mutex::new(Default::default()),
            any: AtomicBool::new(false),
        }
    }
}

impl<N> Outbox<N> {
    /// Adds output. Returns true if the outbox was empty, in which case the caller must notify the
    /// I/O thread.
    pub fn put(&self, fill: impl FnOnce(&mut Waiting<N>)) -> bool {
        self.put_spliced(|waiting, _| fill(waiting))
    }

    pub(crate) fn put_spliced(&self, fill: impl FnOnce(&mut Waiting<N>, &mut Splices)) -> bool {
        let (waiting, shared) = &mut *self.lock();
        fill(waiting, shared);

        // Relaxed would suffice for client reads: the read lock orders them after stores made under
        // the write lock. After a store outside that lock (a refused handshake, a command's output)
        // the I/O thread is notified.
        let was_empty = !self.any.load(Ordering::Relaxed);
        self.any.store(true, Ordering::Release);
        was_empty
    }

    /// Appends the bytes to `out` and returns the remaining content. They are complete unless a
    /// pipelined read is in flight.
    pub fn drain(&self, out: &mut Vec<u8>) -> Drained<N> {
        self.drain_spliced(out, &mut Splices::default())
    }

    /// Like [`Outbox::drain`], and adds the shared buffers to the `splices` of `out`.
    pub(crate) fn drain_spliced(&self, out: &mut Vec<u8>, splices: &mut Splices) -> Drained<N> {
        if !self.any.load(Ordering::Acquire) {
            return Drained {
                frames: 0,
                replies: 0,
                notices: Vec::new(),
                overflowed: false,
            };
        }

        let (waiting, shared) = &mut *self.lock();
        if !shared.is_empty() && !waiting.overflowed {
            splices.append(out.len(), std::mem::take(shared));
        }
        self.any.store(false, Ordering::Relaxed);

        // Hand over a large buffer instead of copying it.
        if out.is_empty() && waiting.bytes.len() > out.capacity().max(KEPT_BYTES_MAX) {
            std::mem::swap(out, &mut waiting.bytes);
            waiting.bytes = Vec::new();
        } else {
            out.extend_from_slice(&waiting.bytes);
            waiting.bytes.clear();
            if waiting.bytes.capacity() > KEPT_BYTES_MAX {
                waiting.bytes = Vec::new();
            }
        }

        Drained {
            frames: std::mem::take(&mut waiting.frames),
            replies: std::mem::take(&mut waiting.replies),
            notices: std::mem::take(&mut waiting.notices),
            overflowed: waiting.overflowed,
        }
    }

    pub(crate) fn inspect(&self, look: impl FnOnce(&Waiting<N>)) {
        look(&self.lock().0);
    }

    pub(crate) fn has_overflowed(&self) -> bool {
        self.lock().0.overflowed
    }

    /// Whether the outbox holds a notice or has overflowed, which cannot wait until the socket is
    /// writable.
    pub fn is_urgent(&self) -> bool {
        self.any.load(Ordering::Acquire) && {
            let (waiting, _) = &*self.lock();
            waiting.overflowed || !waiting.notices.is_empty()
        }
    }

    fn lock(&self) -> MutexGuard<'_, (Waiting<N>, Splices)> {
        self.waiting
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

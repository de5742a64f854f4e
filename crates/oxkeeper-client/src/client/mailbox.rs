//! A single-consumer queue that carries events from the connection task to a stream. It never
//! blocks: the producer decides what happens when it is full. The consumer takes all items at once,
//! to reduce lock contention.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

/// The sending half.
#[derive(Debug)]
pub(crate) struct Mailbox<T> {
    inner: Arc<Mutex<Inner<T>>>,
}

/// The receiving half.
#[derive(Debug)]
pub(crate) struct Inbox<T> {
    mailbox: Mailbox<T>,
    taken: VecDeque<T>,
}

#[derive(Debug)]
struct Inner<T> {
    items: VecDeque<T>,
    reader: Option<Waker>,
    closed: bool,
}

impl<T> Clone for Mailbox<T> {
    fn clone(&self) -> Mailbox<T> {
        Mailbox {
            inner: self.inner.clone(),
        }
    }
}

impl<T> Default for Mailbox<T> {
    fn default() -> Mailbox<T> {
        Mailbox {
            inner: Arc::new(Mutex::new(Inner {
                items: VecDeque::new(),
                reader: None,
                closed: false,
            })),
        }
    }
}

impl<T> Mailbox<T> {
    fn lock(&self) -> MutexGuard<'_, Inner<T>> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends `item`, or applies `full` to the last item if `max` are queued. Returns the waker of
    /// a waiting consumer.
    #[must_use = "a reader that waits must be woken"]
    pub(crate) fn put(&self, item: T, max: usize, full: impl FnOnce(&mut T)) -> Option<Waker> {
        let mut inner = self.lock();
        if inner.items.len() < max {
            inner.items.push_back(item);
        } else if let Some(last) = inner.items.back_mut() {
            full(last);
        }
        inner.reader.take()
    }

    /// Whether both are the same queue.
    pub(crate) fn is(&self, other: &Mailbox<T>) -> bool {
        Arc::ptr_eq(&self.inner, &other.inner)
    }

    /// Ends the queue after the items that it holds.
    pub(crate) fn close(&self) {
        let mut inner = self.lock();
        inner.closed = true;
        let reader = inner.reader.take();
        drop(inner);
        reader.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().closed
    }

    pub(crate) fn inbox(&self) -> Inbox<T> {
        Inbox {
            mailbox: self.clone(),
            taken: VecDeque::new(),
        }
    }
}

impl<T> Inbox<T> {
    pub(crate) fn mailbox(&self) -> &Mailbox<T> {
        &self.mailbox
    }

    /// Returns the next item if one is queued, and keeps the registered waker.
    pub(crate) fn try_next(&mut self) -> Option<T> {
        if self.taken.is_empty() {
            std::mem::swap(&mut self.taken, &mut self.mailbox.lock().items);
        }
        self.taken.pop_front()
    }

    /// The next item; `None` once it is closed and empty.
    pub(crate) fn poll(&mut self, cx: &mut Context) -> Poll<Option<T>> {
        if self.taken.is_empty() {
            let mut inner = self.mailbox.lock();
            std::mem::swap(&mut self.taken, &mut inner.items);
            if self.taken.is_empty() && !inner.closed {
                inner.reader = Some(cx.waker().clone());
                return Poll::Pending;
            }
        }
        Poll::Ready(self.taken.pop_front())
    }
}

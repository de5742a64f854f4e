//! The state that a cache's task shares with its readers: the tree, the cache state, and an event
//! queue per subscriber.
//!
//! One lock keeps a subscriber's events consistent with its reads. This module does not know where
//! changes come from.

use super::tree::Tree;
use super::{CacheEvent, CacheState};
use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

pub(crate) struct Shared {
    inner: Mutex<Inner>,
}

pub(crate) struct Inner {
    pub tree: Tree,
    pub state: CacheState,
    subscribers: Vec<Subscriber>,
    next_id: u64,
    /// The tasks that wait for a state change.
    waiting: Vec<Waker>,
}

struct Subscriber {
    id: u64,
    queue: VecDeque<CacheEvent>,
    max: usize,
    /// Its queue overflowed, or it has read nothing yet, so its next event is a full snapshot.
    needs_snapshot: bool,
    reader: Option<Waker>,
}

impl Shared {
    pub(crate) fn new(root: &str) -> Shared {
        let tree = Tree::new(root);
        let state = CacheState::Filling;
        Shared {
            inner: Mutex::new(Inner {
                tree,
                state,
                subscribers: Vec::new(),
                next_id: 0,
                waiting: Vec::new(),
            }),
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        // The thread that panicked reports it, and the state is still consistent.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a change and notifies all subscribers.
    pub(crate) fn change(&self, change: impl FnOnce(&mut Tree) -> Vec<CacheEvent>) {
        let mut inner = self.lock();
        let events = change(&mut inner.tree);
        events.into_iter().for_each(|event| inner.publish(&event));
    }

    pub(crate) fn set_state(&self, state: CacheState) {
        let mut inner = self.lock();
        if inner.state == state || matches!(inner.state, CacheState::Ended(_)) {
            return;
        }
        // A cache that is still loading cannot be stale.
        if inner.state == CacheState::Filling && state == CacheState::MayBeStale {
            return;
        }

        inner.state = state.clone();
        inner.publish(&CacheEvent::State(state));
        inner.waiting.drain(..).for_each(Waker::wake);
    }

    /// Ready once the state is no longer [`CacheState::Filling`].
    pub(crate) fn poll_filled(&self, cx: &mut Context) -> Poll<CacheState> {
        let mut inner = self.lock();
        if inner.state != CacheState::Filling {
            return Poll::Ready(inner.state.clone());
        }

        inner.waiting.retain(|waker| !waker.will_wake(cx.waker()));
        inner.waiting.push(cx.waker().clone());
        Poll::Pending
    }

    pub(crate) fn subscribe(&self, max: usize) -> u64 {
        let mut inner = self.lock();
        inner.next_id += 1;
        let id = inner.next_id;
        inner.subscribers.push(Subscriber {
            id,
            queue: VecDeque::new(),
            max: max.max(1),
            needs_snapshot: true,
            reader: None,
        });
        id
    }

    pub(crate) fn unsubscribe(&self, id: u64) {
        self.lock()
            .subscribers
            .retain(|subscriber| subscriber.id != id);
    }

    /// The next event, or `None` after the final state.
    pub(crate) fn poll_event(&self, id: u64, cx: &mut Context) -> Poll<Option<CacheEvent>> {
        let mut guard = self.lock();
        let inner = &mut *guard;
        let subscriber = inner
            .subscribers
            .iter_mut()
            .find(|subscriber| subscriber.id == id)
            .expect("a subscriber exists until its stream is dropped");

        if std::mem::take(&mut subscriber.needs_snapshot) {
            subscriber
                .queue
                .push_back(CacheEvent::State(inner.state.clone()));
            return Poll::Ready(Some(CacheEvent::Everything(inner.tree.all())));
        }

        match subscriber.queue.pop_front() {
            Some(event) => Poll::Ready(Some(event)),
            None if matches!(inner.state, CacheState::Ended(_)) => Poll::Ready(None),
            None => {
                subscriber.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl Inner {
    fn publish(&mut self, event: &CacheEvent) {
        for subscriber in &mut self.subscribers {
            if subscriber.queue.len() == subscriber.max {
                subscriber.needs_snapshot = true;
                subscriber.queue.clear();
            }
            if !subscriber.needs_snapshot {
                subscriber.queue.push_back(event.clone());
            }
            subscriber.reader.take().into_iter().for_each(Waker::wake);
        }
    }
}

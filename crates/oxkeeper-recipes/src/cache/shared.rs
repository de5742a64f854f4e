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
    followers: Vec<Follower>,
    next_id: u64,
    /// The tasks that wait for a state change.
    waiting: Vec<Waker>,
}

struct Follower {
    id: u64,
    queue: VecDeque<CacheEvent>,
    max: usize,
    /// Its queue overflowed, or it has read nothing yet, so its next event is a full snapshot.
    behind: bool,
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
                followers: Vec::new(),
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
        events.into_iter().for_each(|event| inner.tell(&event));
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
        inner.tell(&CacheEvent::State(state));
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

    pub(crate) fn follow(&self, max: usize) -> u64 {
        let mut inner = self.lock();
        inner.next_id += 1;
        let id = inner.next_id;
        inner.followers.push(Follower {
            id,
            queue: VecDeque::new(),
            max: max.max(1),
            behind: true,
            reader: None,
        });
        id
    }

    pub(crate) fn forget(&self, id: u64) {
        self.lock().followers.retain(|follower| follower.id != id);
    }

    /// The next event, or `None` after the final state.
    pub(crate) fn poll_event(&self, id: u64, cx: &mut Context) -> Poll<Option<CacheEvent>> {
        let mut guard = self.lock();
        let inner = &mut *guard;
        let follower = inner
            .followers
            .iter_mut()
            .find(|follower| follower.id == id)
            .expect("it is taken out when it is dropped");

        if std::mem::take(&mut follower.behind) {
            follower
                .queue
                .push_back(CacheEvent::State(inner.state.clone()));
            return Poll::Ready(Some(CacheEvent::Everything(inner.tree.all())));
        }

        match follower.queue.pop_front() {
            Some(event) => Poll::Ready(Some(event)),
            None if matches!(inner.state, CacheState::Ended(_)) => Poll::Ready(None),
            None => {
                follower.reader = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl Inner {
    fn tell(&mut self, event: &CacheEvent) {
        for follower in &mut self.followers {
            if follower.queue.len() == follower.max {
                follower.behind = true;
                follower.queue.clear();
            }
            if !follower.behind {
                follower.queue.push_back(event.clone());
            }
            follower.reader.take().into_iter().for_each(Waker::wake);
        }
    }
}

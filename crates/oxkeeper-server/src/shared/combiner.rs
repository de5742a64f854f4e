//! Flat combining: a thread that submits events to an idle core processes them itself.
//!
//! Waking a thread costs more than most rounds of the core. One thread at a time holds the combiner
//! role. **It rechecks the queue under the lock before it releases the role**, so no event is
//! stranded. `tests/combiner_model.rs` checks every interleaving; locks come from
//! `super::primitives` so that it can substitute loom's.

use super::primitives::{Condvar, Mutex, MutexGuard};
use oxkeeper_types::Millis;
use std::time::Duration;

const NEVER: Millis = Millis(i64::MAX);

#[derive(Debug)]
pub struct Combiner<E> {
    queue: Mutex<Queue<E>>,
    /// Wakes the core thread.
    wake: Condvar,
    /// Wakes threads blocked on a full queue.
    room: Condvar,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    /// No thread holds the role.
    Free,
    Taken,
    /// Reserved for the core thread, which has not woken yet.
    Reserved,
    /// The core has stopped.
    Ended,
    /// Like `Ended`, and new events are dropped.
    Closed,
}

#[derive(Debug)]
struct Queue<E> {
    events: Vec<E>,
    state: State,
    /// Submitting threads may take the role.
    is_shared: bool,
    /// The next timer.
    deadline: Millis,
    /// Set while the core thread sleeps.
    sleeps_until: Option<Millis>,
    /// The number of threads blocked on a full queue.
    blocked: usize,
}

/// Which thread processes events submitted to an idle core.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Who {
    /// The submitting thread, once [`Combiner::share`] allows it.
    Bringer,
    /// The core's own thread, which is woken.
    CoreThread,
}

impl<E> Queue<E> {
    fn append(&mut self, events: impl Iterator<Item = E>) {
        if self.state == State::Closed {
            events.for_each(drop)
        } else {
            self.events.extend(events)
        }
    }
}

impl<E> Default for Combiner<E> {
    fn default() -> Combiner<E> {
        let events = Vec::new();
        let deadline = Millis(0);
        let queue = Queue {
            events,
            state: State::Free,
            is_shared: false,
            deadline,
            sleeps_until: None,
            blocked: 0,
        };
        Combiner {
            queue: Mutex::new(queue),
            wake: Condvar::new(),
            room: Condvar::new(),
        }
    }
}

impl<E> Combiner<E> {
    /// Queues `events`. Returns true if the caller now holds the role.
    #[must_use]
    pub fn put(&self, events: &mut Vec<E>, who: Who) -> bool {
        self.put_all(events.drain(..), who)
    }

    /// Like [`Combiner::put`]. The iterator runs under the lock.
    #[must_use]
    pub(crate) fn put_all(&self, events: impl Iterator<Item = E>, who: Who) -> bool {
        let mut queue = self.lock();
        queue.append(events);
        self.assign(who, queue)
    }

    /// Queues `events` once fewer than `max` are pending, without assigning the role: the caller
    /// must call [`Combiner::offer`] next. `under_lock` runs under the lock.
    pub fn leave_when_room(&self, events: &mut Vec<E>, max: usize, under_lock: impl FnOnce()) {
        self.leave_unless_full(events, |pending| pending >= max, under_lock);
    }

    /// Like [`Combiner::leave_when_room`]. `is_full` gets the number of pending events, and is asked
    /// again whenever a round has taken them. An empty queue is never full.
    pub(crate) fn leave_unless_full(
        &self,
        events: &mut Vec<E>,
        is_full: impl Fn(usize) -> bool,
        under_lock: impl FnOnce(),
    ) {
        let mut queue = self.lock();
        while !queue.events.is_empty() && is_full(queue.events.len()) {
            // No thread is working off the queue, so this wait would not end by itself.
            if queue.state == State::Free {
                queue.state = State::Reserved;
                self.wake.notify_one();
            }
            queue.blocked += 1;
            queue = self
                .room
                .wait(queue)
                .unwrap_or_else(|poisoned| poisoned.into_inner());
            queue.blocked -= 1;
        }

        queue.append(events.drain(..));
        under_lock();
    }

    /// Takes the role if it is free and events are pending. Returns whether it did.
    #[must_use]
    pub fn offer(&self) -> bool {
        let queue = self.lock();
        !queue.events.is_empty() && self.assign(Who::Bringer, queue)
    }

    /// Gives a free role to the caller and returns true, or reserves it for the core thread.
    fn assign(&self, who: Who, mut queue: MutexGuard<Queue<E>>) -> bool {
        if queue.state != State::Free {
            return false;
        }
        if who == Who::Bringer && queue.is_shared {
            queue.state = State::Taken;
            return true;
        }

        queue.state = State::Reserved;
        self.wake_core(queue);
        false
    }

    /// Wakes the core thread, skipping the system call if it is not asleep.
    fn wake_core(&self, mut queue: MutexGuard<Queue<E>>) {
        if queue.sleeps_until.take().is_some() {
            drop(queue);
            self.wake.notify_one();
        }
    }

    /// For the role holder: moves all pending events to the empty `into`. `under_lock` runs under
    /// the lock.
    pub fn take(&self, into: &mut Vec<E>, under_lock: impl FnOnce()) {
        let mut queue = self.lock();
        under_lock();
        std::mem::swap(&mut queue.events, into);
        if queue.blocked > 0 {
            self.room.notify_all();
        }
    }

    /// For the role holder, after each round. Returns true if it keeps the role for more events; if
    /// it does not want to, they go to the core thread. `deadline` is the next timer.
    #[must_use]
    pub fn goes_on(&self, deadline: Millis, wants_more: bool) -> bool {
        let mut queue = self.lock();
        if queue.state == State::Closed {
            return false;
        }

        queue.deadline = deadline;
        if !queue.events.is_empty() && wants_more {
            return true;
        }

        queue.state = if queue.events.is_empty() {
            State::Free
        } else {
            State::Reserved
        };
        // The core thread must take over the events, or shorten its sleep for an earlier timer.
        if queue.state == State::Reserved
            || queue.sleeps_until.is_some_and(|until| deadline < until)
        {
            self.wake_core(queue);
        }
        false
    }

    /// For the role holder: stops the core for good.
    pub fn end(&self) {
        let mut queue = self.lock();
        if queue.state != State::Closed {
            queue.state = State::Ended;
        }
        self.wake_core(queue);
    }

    /// For any thread: stops the core after its current round, and drops all pending and later
    /// events.
    pub(crate) fn close(&self) {
        let mut queue = self.lock();
        queue.state = State::Closed;
        queue.events.clear();
        self.room.notify_all();
        self.wake_core(queue);
    }

    /// Allows submitting threads to take the role.
    pub fn share(&self) {
        self.lock().is_shared = true;
    }

    /// Blocks the core thread until it holds the role, or returns false once the core has stopped.
    /// `until` gives the time remaining to a deadline.
    #[must_use]
    pub fn wait(&self, until: impl Fn(Millis) -> Duration) -> bool {
        let mut queue = self.lock();
        loop {
            let deadline = match queue.state {
                State::Ended | State::Closed => return false,
                State::Reserved => break,
                State::Free => queue.deadline,
                // The role holder wakes this thread if needed when it releases the role.
                State::Taken => NEVER,
            };

            let timeout = until(deadline);
            if timeout.is_zero() {
                break;
            }

            queue.sleeps_until = Some(deadline);
            queue = self
                .wake
                .wait_timeout(queue, timeout)
                .unwrap_or_else(|poisoned| poisoned.into_inner());
            queue.sleeps_until = None;
        }

        queue.state = State::Taken;
        true
    }

    /// Drops the pending events.
    pub fn clear(&self) {
        self.lock().events.clear();
    }

    fn lock(&self) -> MutexGuard<'_, Queue<E>> {
        self.queue
            .lock()
            .unwrap_or_else(|poisoned| poisoned.into_inner())
    }
}

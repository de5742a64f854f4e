//! Threads that are cancelled and joined together.
//!
//! The bookkeeping uses the standard library's locks and never parks under them, so it adds no
//! scheduling point to a simulation.

use super::{JoinHandle, Kind};
use crate::simulation::simulation;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

#[derive(Default)]
pub struct Group {
    state: Mutex<State>,
    cancelled: Condvar,
}

/// Identifies a thread within its group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Member(u64);

#[derive(Default)]
struct State {
    threads: BTreeMap<Member, JoinHandle>,
    spawned: u64,
    is_cancelled: bool,
    on_cancel: Vec<Box<dyn FnOnce() + Send>>,
}

impl Group {
    pub fn spawn(
        &self,
        name: impl Into<String>,
        work: impl FnOnce() + Send + 'static,
    ) -> io::Result<Member> {
        let thread = super::spawn(name, work)?;

        let mut state = self.lock();
        // A finished thread keeps its stack until its handle is dropped.
        state.threads.retain(
            |_, thread| !matches!(&thread.kind, Kind::Real(thread) if thread.is_finished()),
        );

        state.spawned += 1;
        let member = Member(state.spawned);
        state.threads.insert(member, thread);
        Ok(member)
    }

    /// Returns false if the group is cancelled, which also ends the sleep on a real machine.
    #[must_use]
    pub fn sleep(&self, duration: Duration) -> bool {
        match simulation() {
            None => drop(
                self.cancelled
                    .wait_timeout_while(self.lock(), duration, |state| !state.is_cancelled),
            ),
            Some(_) => super::sleep(duration),
        }
        !self.lock().is_cancelled
    }

    /// Registers an action that wakes a blocked thread. It runs at once if the group is already
    /// cancelled.
    pub fn on_cancel(&self, action: impl FnOnce() + Send + 'static) {
        let mut state = self.lock();
        if state.is_cancelled {
            drop(state);
            return action();
        }

        state.on_cancel.push(Box::new(action));
    }

    /// Ends all sleeps, and runs the registered actions in order.
    pub fn cancel(&self) {
        let mut state = self.lock();
        state.is_cancelled = true;
        let actions = std::mem::take(&mut state.on_cancel);
        drop(state);

        self.cancelled.notify_all();
        actions.into_iter().for_each(|action| action());
    }

    /// Ignores a panic: the thread's own code must report it.
    pub fn join(&self, member: Member) {
        let thread = self.lock().threads.remove(&member);
        let _ = thread.map(JoinHandle::join);
    }

    /// Also joins the threads that members spawn in the meantime.
    pub fn join_all(&self) {
        let first = || self.lock().threads.keys().next().copied();
        while let Some(member) = first() {
            self.join(member);
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

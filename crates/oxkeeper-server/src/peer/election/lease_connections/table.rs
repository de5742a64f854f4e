//! The open lease connections, through which the core reaches their threads.

use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::AtomicU64;
use oxkeeper_machine::sync::mpsc::Sender;
use oxkeeper_machine::sync::{Condvar, Mutex, PoisonError};
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_proto::internal::lease::LeaseMessage;
use oxkeeper_types::ServerId;
use std::collections::BTreeMap;

/// A connection without requests is closed after this time, which exceeds that between two reports.
const IDLE_TIME: Duration = Duration::from_millis(700);

/// Each accepted connection takes a thread. More are closed.
pub(super) const ACCEPTED_MAX: usize = 128;

#[derive(Default)]
pub(crate) struct LeaseConnections {
    /// The members that have a dialling thread, each with its newest unsent request.
    pub(super) dialled: Mutex<BTreeMap<ServerId, Option<Vec<LeaseMessage>>>>,
    pub(super) request_added: Condvar,
    /// Where each accepted connection's thread waits for the core.
    pub(super) accepted: Mutex<BTreeMap<u64, Sender<Option<LeaseMessage>>>>,
    pub(super) next_accepted: AtomicU64,
}

impl LeaseConnections {
    /// Waits for a request to `member`. Returns false if its thread is idle, and must end.
    pub(super) fn await_request(&self, member: ServerId) -> bool {
        let deadline = Instant::now() + IDLE_TIME;
        let mut dialled = lock(&self.dialled);

        while dialled[&member].is_none() {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                dialled.remove(&member);
                return false;
            }
            dialled = self
                .request_added
                .wait_timeout(dialled, left)
                .unwrap_or_else(PoisonError::into_inner);
        }
        true
    }

    pub(super) fn take_request(&self, member: ServerId) -> Option<Vec<LeaseMessage>> {
        lock(&self.dialled).get_mut(&member)?.take()
    }
}

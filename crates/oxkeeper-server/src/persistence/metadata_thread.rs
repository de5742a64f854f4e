//! The metadata thread: records the log's progress in `.lastSynced` and `.history`. Each file takes
//! two syncs, and recovery accepts a log that is ahead of both, so no write waits for them.

use super::history_file;
use crate::shared::history::StorageContext;
use crate::util::lock::lock;
use crate::util::supervisor::{FailureKind, Supervisor};
use oxkeeper_machine::sync::{Condvar, Mutex, PoisonError};
use oxkeeper_storage::last_synced::LastSynced;
use oxkeeper_types::Zxid;

/// The thread's input. A newer update replaces one that still waits.
#[derive(Default)]
pub(super) struct MetadataQueue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    waiting: Option<Update>,
    /// The last zxid in the last `.lastSynced` that this thread wrote, unless it was taken over.
    written: Option<Zxid>,
    is_writing: bool,
    is_stopped: bool,
}

struct Update {
    /// `None` if only `.history` has changed.
    last_synced: Option<LastSynced>,
}

impl MetadataQueue {
    pub(crate) fn put(&self, last_synced: Option<LastSynced>) {
        lock(&self.state).waiting = Some(Update { last_synced });
        self.changed.notify_all();
    }

    /// Discards the update that waits, and waits for the one being written unless the queue is
    /// stopped.
    pub(crate) fn cancel(&self) {
        let mut state = lock(&self.state);
        state.waiting = None;
        while state.is_writing && !state.is_stopped {
            state = self
                .changed
                .wait(state)
                .unwrap_or_else(PoisonError::into_inner);
        }
        state.written = None;
    }

    pub(super) fn written(&self) -> Zxid {
        lock(&self.state).written.unwrap_or(Zxid::NONE)
    }

    /// Ends the thread, without writing what still waits.
    pub(crate) fn stop(&self) {
        lock(&self.state).is_stopped = true;
        self.changed.notify_all();
    }

    /// Completes the previous update and waits for the next. Returns `None` once the queue is
    /// stopped.
    fn take(&self) -> Option<Update> {
        let mut state = lock(&self.state);
        state.is_writing = false;
        self.changed.notify_all();

        while !state.is_stopped {
            if let Some(update) = state.waiting.take() {
                state.is_writing = true;
                return Some(update);
            }
            state = self
                .changed
                .wait(state)
                .unwrap_or_else(PoisonError::into_inner);
        }
        None
    }
}

pub(super) fn run(queue: &MetadataQueue, server: &StorageContext, supervisor: &Supervisor) {
    while let Some(Update { last_synced }) = queue.take() {
        if let Some(last_synced) = last_synced {
            match last_synced.write(&*server.disk, &server.files.dirs) {
                Ok(()) => lock(&queue.state).written = Some(last_synced.last),
                Err(error) => {
                    let message = format!(
                        ".lastSynced cannot be written, so the server stops. No acknowledged \
                         write is lost. Cause: {error}"
                    );
                    supervisor.fail(FailureKind::Disk, message);
                }
            }
        }
        // A clean stop writes `.history` itself.
        if supervisor.is_halted() || lock(&queue.state).is_stopped {
            return;
        }

        // Logging must go on if only `dataDir` fails. The previous anchor holds until its log is
        // purged.
        if let Err(error) = history_file::bind_new_log(server) {
            tracing::warn!("cannot record the new transaction log in .history: {error}");
        }
    }
}

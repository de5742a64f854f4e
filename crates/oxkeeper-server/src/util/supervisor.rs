//! Owns the threads of one server, and halts the server when one of them fails.
//!
//! A halted server behaves like a killed process: it writes and acknowledges nothing further, and
//! closes its ports. The host process is never ended from here; the binary does that in its failure
//! handler.
#![warn(missing_docs)]

use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::{AtomicBool, Ordering::SeqCst};
use oxkeeper_machine::thread::{self, Group, Member};
use oxkeeper_machine::time::Duration;
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::OnceLock;

/// Why a running server stopped by itself. No acknowledged write is lost.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    kind: FailureKind,
    message: String,
}

/// The class of a [`Failure`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum FailureKind {
    /// A write to the transaction log, an epoch file or a leader's snapshot failed.
    Disk,
    /// The log could not be truncated to the leader's history.
    Truncation,
    /// A new membership could not be stored.
    Membership,
    /// A repair or a restore continues at the next start. Restart the server.
    RestartRequired,
    /// A server thread panicked, which is a bug in Oxkeeper.
    Panic,
}

impl Failure {
    /// The class of the failure. Its `Display` text has the details.
    pub fn kind(&self) -> FailureKind {
        self.kind
    }

    /// The exit status for a process that ends because of this failure, as in ZooKeeper's
    /// `ExitCode`.
    pub fn exit_code(&self) -> i32 {
        match self.kind {
            // QUORUM_PACKET_ERROR
            FailureKind::Truncation => 13,
            // UNEXPECTED_ERROR
            _ => 1,
        }
    }
}

pub(crate) type FailureHandler = Arc<dyn Fn(&Failure) + Send + Sync>;

/// Clones supervise the same server.
#[derive(Clone, Default)]
pub(crate) struct Supervisor(Arc<Shared>);

#[derive(Default)]
struct Shared {
    threads: Group,
    is_halted: AtomicBool,
    failure: OnceLock<Failure>,
    handler: Option<AssertUnwindSafe<FailureHandler>>,
}

impl Supervisor {
    pub(crate) fn new(handler: Option<FailureHandler>) -> Supervisor {
        Supervisor(Arc::new(Shared {
            handler: handler.map(AssertUnwindSafe),
            ..Shared::default()
        }))
    }

    pub(crate) fn spawn(
        &self,
        name: impl Into<String>,
        work: impl FnOnce() + Send + 'static,
    ) -> io::Result<Member> {
        let supervisor = self.clone();
        self.0.threads.spawn(name, move || {
            supervisor.catch_panic(work).unwrap_or_default()
        })
    }

    /// If `work` panics, fails the server and returns `None`.
    pub(crate) fn catch_panic<T>(&self, work: impl FnOnce() -> T) -> Option<T> {
        thread::catch_panic(work)
            .map_err(|panic| self.fail(FailureKind::Panic, format!("{panic}. {BUG_ADVICE}")))
            .ok()
    }

    /// Returns false, without delay, once the server is halted.
    #[must_use]
    pub(crate) fn sleep(&self, duration: Duration) -> bool {
        self.0.threads.sleep(duration)
    }

    /// Registers how to make a component's threads end. `target` is held weakly, because it usually
    /// owns this supervisor.
    pub(crate) fn on_halt<T: Send + Sync + 'static>(
        &self,
        target: &Arc<T>,
        action: impl FnOnce(&T) + Send + 'static,
    ) {
        let target = Arc::downgrade(target);
        self.0
            .threads
            .on_cancel(move || target.upgrade().map_or((), |target| action(&target)));
    }

    /// Logs `message`, calls the failure handler and halts the server. The caller must then abandon
    /// its work.
    pub(crate) fn fail(&self, kind: FailureKind, message: String) {
        // Other errors after a halt are its consequence, such as a write that no longer waits for
        // disk space.
        if !self.0.is_halted.swap(true, SeqCst) || kind == FailureKind::Panic {
            // The binary flushes errors at once, so this line survives an exit in the handler.
            tracing::error!("{message}");
            let failure = Failure { kind, message };
            if self.0.failure.set(failure.clone()).is_ok()
                && let Some(handler) = &self.0.handler
            {
                // The server must halt even if the handler panics.
                drop(thread::catch_panic(|| (handler.0)(&failure)));
            }
        }
        self.halt();
    }

    /// Tells every thread to end, without waiting for it.
    pub(crate) fn halt(&self) {
        self.0.is_halted.store(true, SeqCst);
        self.0.threads.cancel();
    }

    #[inline]
    pub(crate) fn is_halted(&self) -> bool {
        self.0.is_halted.load(SeqCst)
    }

    /// The first failure, if there was one.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.0.failure.get().cloned()
    }

    pub(crate) fn join(&self, thread: Member) {
        self.0.threads.join(thread);
    }

    pub(crate) fn join_all(&self) {
        self.0.threads.join_all();
    }
}

const BUG_ADVICE: &str =
    "This is a bug in Oxkeeper, and the server stops. Restart it and report this message";

//! The state that all threads share: the tree, the watches, the role, and whether clients are
//! admitted.

use crate::shared::history::DataFiles;
use crate::shared::state::SharedState;
use crate::util::clock::Clock;
use crate::util::lock::lock;
use oxkeeper_machine::sync::atomic::{
    AtomicBool, AtomicI64, AtomicU8,
    Ordering::{Acquire, Relaxed, Release, SeqCst},
};
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_replica::internal::{ServerLease, UNLIMITED};
use oxkeeper_replica::output::Mode;
use oxkeeper_replica::state::WatchAccess;
use oxkeeper_replica::{Options, State, WatchTable};
use oxkeeper_types::Millis;

/// The server-wide state that client requests and reports read.
pub struct ServerState {
    /// The replicated state, behind the state lock.
    pub handover: Arc<SharedState<State>>,
    pub history: Arc<DataFiles>,
    pub watches: Mutex<WatchTable>,
    pub options: Options,
    pub clock: Clock,
    /// The role in the ensemble. For whether clients are admitted, see [`ServerState::is_serving`].
    pub mode: SharedMode,
    /// The server is shutting down, and accepts no new connections or requests.
    pub stopping: AtomicBool,
    /// When the server started, on the monotonic clock.
    pub started: Millis,
}

impl ServerState {
    pub fn new(
        handover: Arc<SharedState<State>>,
        history: Arc<DataFiles>,
        options: Options,
        clock: Clock,
        mode: Mode,
    ) -> ServerState {
        ServerState {
            handover,
            history,
            watches: Mutex::new(WatchTable::with_seed(options.seed)),
            options,
            mode: SharedMode::new(mode),
            stopping: AtomicBool::new(false),
            started: clock.monotonic(),
            clock,
        }
    }

    pub fn is_stopping(&self) -> bool {
        self.stopping.load(Relaxed)
    }

    /// For work that takes the state lock or the watch table again and again: lets other threads in
    /// between.
    pub(crate) fn yield_to_waiters(&self) {
        self.handover.raw_lock().yield_to_waiters();
        self.watches.yield_to_waiters();
    }

    pub(crate) fn role(&self) -> Mode {
        self.mode.get()
    }

    /// Whether clients are admitted, and why not otherwise.
    pub(crate) fn admission(&self) -> Result<(), NotServing> {
        match self.role() {
            _ if self.is_stopping() => Err(NotServing::Stopping),
            Mode::Looking => Err(NotServing::NoLeader),
            Mode::ReadOnly if self.history.member.is_excluded.load(Relaxed) => {
                Err(NotServing::OtherHistory)
            }
            _ if self.lacks_lease(self.options.session_timeout_max) => Err(NotServing::NoLease),
            _ if self.history.member.is_withheld.load(Relaxed) => Err(NotServing::DigestMismatch),
            _ if self.is_lagging() => Err(NotServing::Lagging),
            // A handshake may still proceed, because its response arrives after those writes.
            _ if self.history.member.has_only_snapshot.load(Relaxed) => Err(NotServing::Lagging),
            Mode::Leader if !self.options.leader_serves => Err(NotServing::DedicatedLeader),
            Mode::Standalone | Mode::Leader | Mode::Follower | Mode::Observer | Mode::ReadOnly => {
                Ok(())
            }
        }
    }

    pub(crate) fn is_lagging(&self) -> bool {
        self.history.member.is_lagging.load(Relaxed)
    }

    /// Whether the leases keep clients with this session timeout away.
    pub(crate) fn lacks_lease(&self, timeout: Millis) -> bool {
        let now = self.clock.monotonic();
        !self.mode.has_long_lease(now) || self.mode.session_lease().evicts(now, timeout)
    }

    /// Whether clients are admitted.
    pub fn is_serving(&self) -> bool {
        self.admission().is_ok()
    }
}

/// Why a server admits no clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum NotServing {
    #[error("this server is shutting down")]
    Stopping,
    #[error("this server is not serving clients until it has joined a quorum")]
    NoLeader,
    #[error("this server is not serving clients until it hears from a quorum again")]
    NoLease,
    #[error("this server is the leader and does not serve clients (leaderServes=no)")]
    DedicatedLeader,
    #[error("this server's data belongs to another history than its peers'; see its log")]
    OtherHistory,
    #[error("this server is not serving clients until a quorum has confirmed its digest")]
    DigestMismatch,
    #[error("this server is not serving clients until it has caught up with the leader")]
    Lagging,
}

/// The server's [`Mode`], shared between threads.
#[derive(Debug)]
pub struct SharedMode {
    current: AtomicU8,
    has_synchronised: AtomicBool,
    /// On the monotonic clock. I/O threads check it themselves, because the core may be blocked.
    lease_end: AtomicI64,
    /// [`ServerLease::base`]
    lease_base: AtomicI64,
}

impl SharedMode {
    pub fn new(mode: Mode) -> SharedMode {
        let shared = SharedMode {
            current: AtomicU8::default(),
            has_synchronised: AtomicBool::new(false),
            lease_end: AtomicI64::new(UNLIMITED.0),
            lease_base: AtomicI64::new(UNLIMITED.0),
        };
        shared.set(mode);
        shared
    }

    pub fn set(&self, mode: Mode) {
        if !matches!(mode, Mode::Looking | Mode::ReadOnly) {
            self.has_synchronised.store(true, Relaxed);
        }
        // Publishes the flags that `admission` reads after the mode.
        self.current.store(mode as u8, Release);
    }

    #[inline]
    pub(crate) fn has_long_lease(&self, now: Millis) -> bool {
        now.0 < self.lease_end.load(SeqCst)
    }

    #[inline]
    pub(crate) fn session_lease(&self) -> ServerLease {
        ServerLease {
            base: Millis(self.lease_base.load(SeqCst)),
        }
    }

    /// Returns the previous lease.
    pub(crate) fn set_session_lease(&self, lease: ServerLease) -> ServerLease {
        ServerLease {
            base: Millis(self.lease_base.swap(lease.base.0, SeqCst)),
        }
    }

    /// Returns the previous end.
    pub(crate) fn set_lease_end(&self, end: Millis) -> Millis {
        Millis(self.lease_end.swap(end.0, SeqCst))
    }

    /// Whether the server has synchronised with a quorum since it started.
    pub(crate) fn has_synchronised(&self) -> bool {
        self.has_synchronised.load(Relaxed)
    }

    #[inline]
    pub fn get(&self) -> Mode {
        let modes = [
            Mode::Standalone,
            Mode::Leader,
            Mode::Follower,
            Mode::Observer,
            Mode::ReadOnly,
            Mode::Looking,
        ];
        let stored = self.current.load(Acquire);
        modes
            .into_iter()
            .find(|mode| *mode as u8 == stored)
            .unwrap_or_else(|| panic!("mode {stored} was never set"))
    }
}

/// Reads reach the watch table through its mutex.
pub struct LockedWatches<'a>(pub &'a Mutex<WatchTable>);

impl WatchAccess for LockedWatches<'_> {
    fn with<R>(&self, f: impl FnOnce(&mut WatchTable) -> R) -> R {
        f(&mut lock(self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_tree::{Tree, TreeOptions};

    #[test]
    fn a_dedicated_leader_keeps_its_role_and_admits_no_clients() {
        let state = Arc::new(SharedState::new(State {
            tree: Tree::new(TreeOptions::default()),
        }));
        let options = Options {
            leader_serves: false,
            ..Options::default()
        };
        let server = ServerState::new(
            state,
            Arc::default(),
            options,
            Clock::default(),
            Mode::Looking,
        );

        assert_eq!(server.admission(), Err(NotServing::NoLeader));
        server.mode.set(Mode::Leader);
        assert_eq!(
            (server.role(), server.admission()),
            (Mode::Leader, Err(NotServing::DedicatedLeader))
        );
        server.mode.set(Mode::Follower);
        assert_eq!(server.admission(), Ok(()));
        server.stopping.store(true, Relaxed);
        assert_eq!(server.admission(), Err(NotServing::Stopping));
    }
}

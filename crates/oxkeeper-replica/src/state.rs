//! The state that readers see, and their identity.

use crate::watch::{WatchKind, WatchTable};
use oxkeeper_tree::Tree;
use oxkeeper_types::{ConnId, ErrorCode, Id, SessionId};

/// The replicated state as of the last applied transaction. Only [`crate::Replica::apply`] changes
/// it.
pub struct State {
    pub tree: Tree,
}

/// The connection that sent a read, and its established session.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    pub conn: ConnId,
    pub session: SessionId,
    pub auth: &'a [Id],
}

/// Access to the watch table for reads that register, check or remove watches. They hold the read
/// lock meanwhile, so reading and registering are atomic with respect to writes.
pub trait WatchAccess {
    fn with<R>(&self, f: impl FnOnce(&mut WatchTable) -> R) -> R;

    /// Sets a watch, unless a limit forbids it.
    fn register(&self, conn: ConnId, path: &str, kind: WatchKind) -> Result<(), ErrorCode> {
        self.with(|table| {
            table
                .admit(conn, path)
                .map(|()| _ = table.add(conn, path, kind))
        })
    }
}

/// The watch table during apply.
impl WatchAccess for std::cell::RefCell<&mut WatchTable> {
    fn with<R>(&self, f: impl FnOnce(&mut WatchTable) -> R) -> R {
        f(&mut self.borrow_mut())
    }
}

/// The watch table of a single thread: simulation and tests.
impl WatchAccess for std::cell::RefCell<WatchTable> {
    fn with<R>(&self, f: impl FnOnce(&mut WatchTable) -> R) -> R {
        f(&mut self.borrow_mut())
    }
}

//! Watch registration and event delivery. Watches fire after a transaction is applied and before
//! its response is sent.
//!
//! A watch belongs to a connection, not a session. It is lost when the connection closes, and the
//! client restores it on the next one.
//!
//! - [`table`]: registration and removal;
//! - [`kinds`]: which change triggers which kind of watch;
//! - [`trigger`]: turns changes into events;
//! - [`restore`](mod@restore): setWatches after a reconnect;
//! - [`summary`], `cursor`: views for operators;
//! - `paths`, `path_set`, `watchers`, `recursive`: compact data structures for the table.

mod budget;
mod cursor;
mod kinds;
mod path_set;
mod paths;
mod recursive;
mod restore;
mod summary;
mod table;
mod text;
mod trigger;
mod watchers;

pub use budget::WatchLimits;
pub use kinds::{WatchKind, WatcherType};
pub(crate) use restore::missed_bytes;
pub use restore::restore;
pub use summary::Summary;
pub use table::WatchTable;
pub use trigger::{Fired, Woken};

use oxkeeper_types::{Acl, Id};

/// Whether an ACL grants READ to these identities. `None` allows everything.
pub type MayRead<'a> = &'a dyn Fn(Option<&[Acl]>, &[Id]) -> bool;

#[cfg(test)]
mod tests;

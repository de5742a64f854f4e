//! The replicated state: znodes and sessions, deterministic, in memory.
//!
//! It defines the effect of a committed transaction ([`Tree::apply`]), what reads see ([`Node`]),
//! and the snapshot image ([`Tree::freeze`], [`ImageLoader`]). It has no watches, connections,
//! permissions, clocks or files.
//!
//! Where compatibility with ZooKeeper needs more than a plain map:
//!
//! - [`Tree::apply_hinted`] takes the CRCs of path and data that prep has already computed
//!   ([`content_crc`], [`node_digest_of`]), so that data is hashed once. [`Node::content_crc`]
//!   gives a parent's digest without its data.
//! - [`Tree::apply`] does not stop on `NoNode` and `NodeExists`, which are normal over ZooKeeper's
//!   fuzzy snapshots, for a learner too. It reports them, and [`Applied::is_refused`] distinguishes
//!   them from error transactions.
//! - [`Tree::write_config`] takes the zxid and time that the node shows, as ZooKeeper's
//!   `initConfigInZKDatabase` does.
//! - [`Tree::acl_of`] returns the open ACL as an ordinary list; `None` means only an empty list.
//! - [`Tree::remove_stale_ephemerals`] deletes the nodes of unknown sessions. It runs after replay,
//!   not inside the loader, because the log may still open or close those sessions.

mod acl_cache;
mod apply;
mod change;
mod charset;
mod compaction;
mod comparison;
mod container;
mod content;
pub mod content_proof;
mod cursor;
mod digest;
mod ephemeral;
mod image;
mod index;
#[doc(hidden)]
pub mod internal;
mod load;
mod memory;
mod node;
mod outline;
mod quota;
mod read;
mod relocation;
mod replay;
mod saved;
mod segment;
mod sessions;
mod sizes;
mod slab;
mod slice;
mod tree;
mod view;

pub use change::{Applied, Change, ChangeKind};
pub use digest::{ContentCrc, DigestCheck, content_crc, is_digested, node_digest, node_digest_of};
pub use image::state::ImageId;
pub use image::{ImageCursor, ImageProgress};
pub use load::{ImageLoader, LoadError, LoadErrorKind, Loaded};
pub use memory::Memory;
pub use quota::{QuotaTotals, QuotaUsage, StatsTrack};
pub use read::{Children, Node};
pub use replay::ReplayOutcome;
pub use sessions::Sessions;
pub use tree::{Tree, TreeOptions};
pub use view::undo::ViewId;
pub use view::{ListCursor, View, ViewNode};

#[cfg(test)]
mod tests;

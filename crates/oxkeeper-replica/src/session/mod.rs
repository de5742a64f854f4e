//! Session liveness ([`tracker`]) and handshake validation ([`connect`]). Neither is replicated; the set of sessions
//! is, in the tree.

pub mod connect;
pub(crate) mod leases;
pub mod tracker;

pub use tracker::{ExpiryBuckets, Speaker, Tracker};

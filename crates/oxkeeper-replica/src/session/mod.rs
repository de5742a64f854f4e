//! Session liveness ([`tracker`]) and handshake validation ([`connect`]). Neither is replicated;
//! the set of sessions is, in the tree.

pub mod connect;
pub(crate) mod holders;
pub(crate) mod long_leases;
pub(crate) mod timing;
pub mod tracker;
pub(crate) mod unconfirmed;

pub use tracker::{ExpiryBuckets, Speaker, Tracker};

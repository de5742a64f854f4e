//! Sessions as the core knows them: who was heard from and when ([`tracker`]), and the handshake ([`connect`]).
//! Which sessions exist is replicated, and therefore in the tree; what stands here is not.

mod closed;
pub mod connect;
mod local;
pub mod tracker;

pub use local::ExpiryBuckets;
pub(crate) use local::LocalSessions;
pub use tracker::{Speaker, Tracker};

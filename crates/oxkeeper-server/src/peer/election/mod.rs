//! The connections on the election port: votes, and the other exchanges that need no leader.

mod admission;
mod election_auth;
pub mod election_link;
pub mod election_mesh;
pub(super) mod lease_connections;
pub(crate) mod queries;
pub(crate) mod restore_barrier;
pub(super) mod role_events;

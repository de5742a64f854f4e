//! Reruns the tests of `connections.rs` over TLS, which adds its own buffers and record boundaries.

#[allow(clippy::duplicate_mod)]
#[path = "connections.rs"]
mod connections;

type TestServer = crate::common::ServerOver<true>;

//! Tests against embedded servers.

mod caches;
#[path = "../../../oxkeeper-client/tests/server/common.rs"]
mod common;
mod edge_cases;
mod locks;
mod persistent_nodes;
mod pitfalls;
mod queues;

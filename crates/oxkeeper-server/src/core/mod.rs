//! The core: feeds events to the replica and dispatches its outputs to clients, peers and the disk.

mod budgets;
pub mod event_loop;
mod in_flight;
mod leases;
mod outboxes;
mod probe;
pub(crate) mod reclaim;
pub mod replica;
mod saved_nodes;
mod transfer;

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::core_loop_adapters::state_machine;

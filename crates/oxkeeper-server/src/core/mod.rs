//! The core: feeds events to the replica and dispatches its outputs to clients, peers and the disk.

pub mod event_loop;
mod probe;
pub mod state_machine;
mod transfer;

//! The parts of a client connection that both its I/O thread and the core use.

pub mod handle;
pub mod order;
pub(crate) mod postponed;
pub(crate) mod restriction;
pub mod sender;
mod unsent;

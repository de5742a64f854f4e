//! The workload: clients that run the production session core over simulated connections.

mod blocking;
mod bulk;
mod burst;
mod client;
mod contender;
mod crowd;
mod depth;
pub(crate) mod requests;
pub(crate) mod slow_reader;
mod writers;

pub use burst::Burst;
pub use client::{Client, Pending};
pub use contender::Locks;
pub use requests::Operation;
pub(crate) use writers::Writer;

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

pub use crate::fault::kinds::Burst;
pub use crate::variants::Locks;
pub use client::state::{Client, Pending};
pub use requests::Operation;
pub(crate) use writers::Writer;

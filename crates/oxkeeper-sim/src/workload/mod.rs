//! The workload: clients that run the production session core over simulated connections.

mod burst;
mod client;
mod contender;
mod crowd;
pub(crate) mod requests;

pub use burst::Burst;
pub use client::{Client, Pending};
pub use contender::{Locks, certain_session_ms};
pub use requests::Operation;

#[doc(hidden)]
pub use crate::legacy::workload::*;

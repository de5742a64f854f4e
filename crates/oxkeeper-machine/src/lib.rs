//! Threads, locks, clocks and sockets for a server, either real or simulated.
//!
//! The modules mirror those of the standard library. Once a [`Simulation`] is installed, every call
//! that blocks, reads the clock or uses the network goes to it, so the simulator can run whole
//! servers with a schedule that a seed decides. A real server pays one predictable branch for this.
//!
//! This crate knows nothing about the server.

mod cgroup;
pub mod descriptors;
pub mod file;
mod headroom;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod journal;
pub mod net;
pub mod process;
pub mod simulation;
pub mod sync;
pub mod thread;
pub mod time;

pub use simulation::{Simulation, install, is_simulated};

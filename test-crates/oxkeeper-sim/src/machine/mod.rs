//! Simulated machines for the server's threads: scheduler, clocks, sockets and disks.
//!
//! The server runs unmodified. Each thread is a coroutine that runs until it blocks, and the seed
//! decides which runs next. Network output and everything that takes time goes to the world's event
//! queue as an [`Order`]. Each input and output of a replica goes to the checkers as an
//! [`Observation`].

mod deadlines;
pub(crate) mod disk;
mod fault_injector;
mod heap;
mod kernel;
mod lease_mutants;
mod lease_tap;
mod log;
pub(crate) mod observation;
mod read_mutants;
mod simulation;
mod sockets;
mod stack;
mod timing_mutants;
mod watched;

pub(crate) use disk::pass_point;
pub use disk::{Pace, PacedDisk};
pub use kernel::{Kernel, Order, boot, kill, reset, resume, spawn, widen_windows, with};
pub(crate) use kernel::{core_round, heap_bytes, measure_heap};
pub use observation::Observation;
pub use simulation::install;
pub use sockets::SERVER_PORTS;
pub use watched::Watched;

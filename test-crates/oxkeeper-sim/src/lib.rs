//! Deterministic simulation of a whole cluster in one thread, from one seed. Production servers and
//! the client core run over simulated networks, disks and clocks, with injected faults and checkers
//! at every step. See `docs/internals/SIMULATION.md`.
//!
//! Reading order: [`mod@run`] (the phases of a run), [`world`] (the event queue), [`host`],
//! `server` and [`machine`] (a server), `checker` (its observation), [`workload`] (clients),
//! [`fault`], [`check`].

pub mod check;
mod checker;
pub mod clock;
mod conf_dir;
pub mod coverage;
pub mod fault;
pub mod foreign;
pub mod host;
mod keeper;
pub mod knobs;
pub mod machine;
pub mod members;
pub mod model;
pub mod mutants;
pub mod network;
pub mod old_learner;
mod operator;
pub mod oracle;
pub mod overload;
pub mod points;
pub mod run;
mod server;
mod settings;
pub mod shrink;
pub mod swarm;
pub mod trace;
pub mod trace_summary;
mod variants;
mod wires;
pub mod workload;
pub mod world;

pub use run::{Outcome, run};
pub use swarm::RunOptions;

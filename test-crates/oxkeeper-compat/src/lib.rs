//! Differential tests: random request programs run in lockstep on ZooKeeper and on a candidate
//! server, and every response is compared after timestamps and session IDs are normalised.
//!
//! [`program`] generates a [`step::Program`] from a seed, [`lockstep`] runs it on two [`servers`],
//! [`normalise`] turns responses into comparable text, [`shrink`] minimises a failing program and
//! [`report`] prints it. [`departures`] lists the intentional differences, which programs avoid and
//! which have their own checks. [`four_letter`] compares the format of the four-letter words.
//! [`golden`] records ZooKeeper's bytes for tests that need no Java.
//!
//! [`files`] makes each server open the data that the other left when it was killed: [`writers`]
//! generate load, [`ledger`] records what was acknowledged and [`dump`] reads the tree back.
//! [`file_scenarios`] has particular releases write data directories, which both
//! servers must read.
//!
//! [`audit_workload`] is the workload for comparing audit logs.
//!
//! [`ensemble`] runs mixed ensembles, rolling replacements and faults, and [`history`] checks what
//! clients saw. All tests are black-box: they use only sockets and processes.

#![forbid(unsafe_code)]

pub mod audit_workload;
pub mod departures;
pub mod dump;
pub mod ensemble;
pub mod executor;
mod failure;
pub mod file_scenarios;
pub mod files;
pub mod four_letter;
pub mod golden;
pub mod history;
pub mod ledger;
pub mod lockstep;
pub mod malformed;
pub mod normalise;
pub mod pools;
pub mod program;
pub mod report;
pub mod requests;
pub mod servers;
pub mod shrink;
pub mod step;
pub mod wire;
pub mod writers;

pub use failure::Failure;

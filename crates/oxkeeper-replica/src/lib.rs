//! A server's deterministic state machine. It holds no clock, socket, file, thread or random number
//! generator.
//!
//! [`State`] is what readers see: the tree as of the last applied transaction. [`Replica`] is what
//! only the core touches: sessions, requests in flight and prepared transactions. Readers add to
//! the [`WatchTable`], and the core triggers it.
//!
//! The I/O layer drives them in three ways:
//! 1. [`Replica::handle`] takes an [`Event`] under the read lock, and appends to [`Effects`].
//! 2. [`Replica::apply`] applies committed transactions under the write lock. The I/O layer puts
//!    their responses and watch events into the outboxes *before* it releases the lock, so a client
//!    sees an event before the new data.
//! 3. [`State::read`] serves a read under the read lock, on the thread that received it.
//!
//! Each component of the replica owns its state, and calls only those below it in the table of
//! `docs/ARCHITECTURE.md`.
//!
//! Read [`input`], [`output`] and [`pipeline`] first.

#![forbid(unsafe_code)]

mod admission;
pub mod admission_io;
pub mod audit;
pub mod auth;
mod clients;
mod consensus;
pub mod distribution;
mod eager;
mod ensemble;
mod extension;
mod failover;
pub mod input;
pub mod keeper;
mod leadership;
mod lease;
#[doc(hidden)]
pub mod lease_io;
mod legacy;
pub mod namespaces;
pub mod options;
pub mod output;
pub mod pipeline;
pub mod read;
mod reaper;
mod reconfigure;
pub mod replica;
pub mod report;
mod service;
pub mod session;
mod snapshots;
pub mod space;
pub mod state;
mod step;
pub mod transfer;
pub mod watch;

pub use input::{Event, Input, Now, Submitted};
pub use leadership::{DisconnectReason, FailoverEvent};
pub use options::{Options, Setup};
pub use output::{CloseReason, Control, Effects, Mode, Outputs, PeerOutput, Signals};
pub use pipeline::flight::is_move_record;
pub use replica::Replica;
pub use state::State;
pub use watch::WatchTable;

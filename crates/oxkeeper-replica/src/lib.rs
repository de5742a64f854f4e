//! A server's deterministic state machine. It holds no clock, socket, file, thread or random number generator.
//!
//! [`State`] is what readers see: the tree as of the last applied transaction. [`Replica`] is what only the core touches:
//! sessions, requests in flight and prepared transactions. Readers add to the [`WatchTable`], and the core triggers it.
//!
//! The I/O layer drives them in three ways:
//! 1. [`Replica::handle`] takes an [`Event`] under the read lock, and appends to [`Effects`].
//! 2. [`Replica::apply`] applies committed transactions under the write lock. The I/O layer puts their responses and watch
//!    events into the outboxes *before* it releases the lock, so a client sees an event before the new data.
//! 3. [`State::read`] serves a read under the read lock, on the thread that received it.
//!
//! Each component of the replica owns its state, and calls only those below it:
//!
//! | Component | Owns |
//! |---|---|
//! | `replica` | The entry points; what a standalone server does in place of consensus |
//! | `ensemble` | Zab's outputs and the quorum packets; absent on a standalone server |
//! | `transfer` | The phases of a leader transfer |
//! | `failover` | The hold that keeps connections open through a change of leader |
//! | `lease` | How long this server may respond to clients without news of a quorum |
//! | `service` | The components that every server has, which follow |
//! | `clients` | Connections, session ownership, and held and forwarded requests |
//! | `pipeline` | Prepared changes, and transactions and syncs in flight |
//! | `snapshots`, `space`, `reaper` | The snapshot schedule, the disk budget, and container and TTL expiry |
//!
//! Read [`input`], [`output`] and [`pipeline`] first.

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
mod lease;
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

pub use failover::{DisconnectReason, FailoverEvent, is_move_record};
pub use input::{Event, Input, Now, Submitted};
pub use options::{Options, Setup};
pub use output::{CloseReason, Control, Effects, Mode, Outputs, PeerOutput, Signals};
pub use replica::Replica;
pub use state::State;
pub use watch::WatchTable;

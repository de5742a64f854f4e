//! Client I/O: the listeners, and the I/O threads ([`io_thread`]) that own client [`connection`]s.
//!
//! Imports run one way: from `io_thread` to `connection`, from there to its parts (`input`,
//! `output`, `flow`, `activity`, `protocol`), and from those to the shared `port`.

pub mod accept;
mod accounting;
mod activity;
pub mod admission;
mod blockage;
mod buffers;
pub mod connection;
mod descriptor_budget;
mod end;
mod flow;
mod gap;
mod gate;
mod host;
mod input;
pub mod io_thread;
pub(crate) mod keeper;
mod large_read;
mod output;
mod pacing;
pub mod port;
mod protocol;
pub(crate) mod read_metrics;
mod restore;
mod restriction;
pub(crate) mod sasl;
pub(crate) mod scratch;
pub mod sender;
mod tentative_watch;
pub mod throttle;

pub use descriptor_budget::connections_under_limit;
pub(crate) use protocol::Identity;
pub(crate) use restriction::is_watch_denied;

#[doc(hidden)]
pub use crate::shared::connection::order;

#[doc(hidden)]
pub mod link {
    pub use crate::shared::connection::handle::{
        ConnectionHandle as Link, ConnectionStats as Figures, Notice,
    };
}

//! A ZooKeeper-compatible server to embed in a program or a test. Start with [`Server`] and
//! [`TestEnsemble`].
//!
//! ```
//! use oxkeeper_server::{Server, oxkeeper_client::CreateMode};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut server = Server::builder().start()?; // in memory, on a free loopback port
//! let client = server.connect()?; // or give server.connect_string() to any ZooKeeper client
//! client.create("/greeting", "hello", CreateMode::Persistent)?;
//!
//! server.restart()?; // same port, same data
//! let (data, _stat) = server.connect()?.get("/greeting", false)?;
//! assert_eq!(data.as_deref(), Some(&b"hello"[..]));
//! # Ok(())
//! # }
//! ```
//!
//! # Internals
//!
//! The modules below are the server's I/O layer: sockets, threads, clocks and files around the
//! replica, which makes the decisions.
//!
//! A module imports only from the rows below it. `cargo xtask tidy` enforces this.
//!
//! | module | job | threads |
//! |---|---|---|
//! | `embed` | [`Server`] and [`TestEnsemble`] | |
//! | [`startup`] | starts and stops the components | |
//! | [`settings`] | turns the configuration into each component's options | |
//! | [`http`] | the AdminServer and the Prometheus port | `http`, `http-worker` |
//! | [`admin`] | four-letter words and the metrics catalogue | `admin` |
//! | [`core`](crate::core) | drives the replica | `core`, `memory` |
//! | [`client`] | client connections | `io-N`, `sasl-N` |
//! | [`peer`] | election and quorum ports | `peers`, `link-N-in`, `link-N-out` |
//! | [`persistence`] | recovery, transaction log, snapshots | `disk`, `metadata`, `snapshot`, `scrub`, `space` |
//! | [`shared`] | state and queues that connect the threads | |
//! | [`observability`] | counters, audit log, pause monitor | `audit`, `stall-watch` |
//! | [`util`] | clock, locking and logging helpers | |

#![forbid(unsafe_code)]

pub mod admin;
pub mod client;
pub mod core;
mod embed;
pub mod http;
#[doc(hidden)]
pub mod internal;
mod legacy;
pub mod observability;
pub mod peer;
pub mod persistence;
pub mod settings;
pub mod shared;
pub mod startup;
pub mod util;

#[doc(hidden)]
pub use legacy::*;

pub use client::sasl::ClientSasl;
pub use embed::{EnsembleBuilder, Error, Role, Server, ServerBuilder, TestEnsemble};
pub use oxkeeper_client;
pub use oxkeeper_storage as storage;
pub use util::supervisor::{Failure, FailureKind};

pub use oxkeeper_types::release::{COMPATIBLE_WITH, full_version as version_text};

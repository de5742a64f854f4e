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
//! | To | Use |
//! |---|---|
//! | Set ports, directories or any zoo.cfg key | [`ServerBuilder`] |
//! | Stop, kill and restart the members of an ensemble | [`TestEnsemble`], [`EnsembleBuilder`] |
//! | Handle a failed call, or a server that has stopped by itself | [`Error`], [`Failure`] |
//!
//! The crate's modules are the server's I/O layer, which embedding does not need. They are hidden
//! here, and `docs/internals/ARCHITECTURE.md` in the repository describes them.

#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod admin;
#[doc(hidden)]
pub mod client;
#[doc(hidden)]
pub mod core;
mod embed;
#[doc(hidden)]
pub mod http;
#[doc(hidden)]
pub mod internal;
mod legacy;
#[doc(hidden)]
pub mod observability;
#[doc(hidden)]
pub mod peer;
#[doc(hidden)]
pub mod persistence;
#[doc(hidden)]
pub mod settings;
#[doc(hidden)]
pub mod shared;
#[doc(hidden)]
pub mod startup;
#[doc(hidden)]
pub mod util;

#[doc(hidden)]
pub use legacy::*;

#[doc(hidden)]
pub use client::sasl::ClientSasl;
pub use embed::{EnsembleBuilder, Error, Role, Server, ServerBuilder, TestEnsemble};
pub use oxkeeper_client;
pub use oxkeeper_storage as storage;
#[doc(inline)]
pub use startup::StartError;
#[doc(inline)]
pub use util::supervisor::{Failure, FailureKind};

pub use oxkeeper_types::release::{COMPATIBLE_WITH, full_version as version_text};

//! TLS as ZooKeeper sets it up, for servers, clients and tools.
//!
//! | Topic | Module |
//! |---|---|
//! | The settings of the keys `ssl.*` | [`options`] |
//! | Client settings from ZooKeeper's properties `zookeeper.ssl.*` | [`client`] |
//! | Key stores and trust stores: PEM, PKCS12, JKS, BCFKS | [`store`] |
//! | Validated settings and stores, ready for handshakes | [`context`] |
//! | Certificate verification | [`trust`] |
//! | Host name verification | [`names`] |
//! | A certificate's subject, as Java prints it | [`subject`] |
//! | TLS over a standard library socket | [`stream`] |
//!
//! A program with an async runtime takes the `rustls` settings out of a [`Context`]; all others use
//! a [`Stream`].
//!
//! This crate knows neither the application protocol nor the source of the settings.

#![forbid(unsafe_code)]

mod asn1;
pub mod client;
mod client_identity;
pub mod context;
mod expiry;
mod explain;
mod file;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
#[doc(hidden)]
pub mod internal;
mod key_exchange;
mod keys;
mod legacy;
mod lifetime;
mod name_lookup;
pub mod names;
pub mod options;
mod periodic;
mod provider;
mod revocation;
pub mod store;
pub mod stream;
pub mod subject;
pub mod trust;

pub use client_identity::IdentityError;
pub use context::{Context, Reload};
pub use explain::{describe, is_revocation_pending};
pub use options::{ClientAuth, Options, Password, StoreFile, StoreKind};
pub use provider::default_provider;
pub use rustls;
pub use store::StoreError;
pub use stream::Stream;

/// Why TLS cannot be set up. The message names the setting and the next step.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{key}: {error}")]
    Store { key: String, error: StoreError },
    #[error("{0}")]
    Settings(String),
}

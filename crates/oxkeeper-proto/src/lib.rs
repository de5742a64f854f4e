//! Encodes and decodes ZooKeeper's wire and log formats. Holds no state.
//!
//! It defines every byte layout on a socket or in a log: [`jute`] primitives, [`frame`]s,
//! [`client`] records and [`txn`] records. Each wire number is defined once, with its name. The
//! meaning of requests belongs to `oxkeeper-replica`.

#![forbid(unsafe_code)]

pub mod client;
pub mod election;
pub mod extension;
pub mod frame;
#[doc(hidden)]
pub mod internal;
pub mod jute;
pub mod quorum;
mod splice;
pub mod status;
pub mod txn;

//! The part of the incident commands that reads files, shared by the server and `oxkeeper changes`.
//! This is an internal crate.

#![forbid(unsafe_code)]

pub mod changes;
mod error;
#[doc(hidden)]
pub mod internal;
mod legacy;
pub mod records;

pub use oxkeeper_export::time;

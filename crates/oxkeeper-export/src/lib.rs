//! The text formats that the shell shares with the server and the backup tool: the output of
//! `export -R`, times, incident results and the `recover` command. This is an internal crate.

#![forbid(unsafe_code)]

pub mod counters;
pub mod entry;
mod error;
#[doc(hidden)]
pub mod internal;
pub mod json;
mod legacy;
pub mod recover;
mod results;
pub mod time;
mod timestamp;

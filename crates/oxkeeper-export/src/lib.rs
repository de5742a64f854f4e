//! The text formats that the shell shares with the server and the backup tool: the output of
//! `export -R`, times, and the `recover` command. This is an internal crate.

#![forbid(unsafe_code)]

pub mod counters;
pub mod entry;
pub mod json;
pub mod recover;
pub mod time;

//! The format of the shell's `export -R`, which `oxkeeper restore --subtree` writes too. This is an internal crate.

#![forbid(unsafe_code)]

pub mod counters;
pub mod entry;
pub mod json;

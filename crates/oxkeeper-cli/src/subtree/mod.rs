//! Operations on whole subtrees: walking, searching, summing, comparing, copying, and the JSON of
//! `export -R`.
//!
//! They return data, and know nothing of commands, options or terminals.

mod access;
pub mod change;
pub mod copy;
pub mod delete;
pub mod diff;
pub mod location;
pub mod relocate;
pub mod search;
pub mod sequence;
pub mod usage;
pub mod walk;

pub use oxkeeper_export::{entry, json};

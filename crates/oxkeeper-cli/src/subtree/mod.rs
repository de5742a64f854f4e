//! Operations on whole subtrees: walking, searching, summing, comparing, copying, and the JSON of
//! `export -R`.
//!
//! They return data, and know nothing of commands, options or terminals.

mod access;
pub(crate) mod change;
pub(crate) mod copy;
pub(crate) mod delete;
pub(crate) mod diff;
pub(crate) mod location;
pub(crate) mod relocate;
pub(crate) mod search;
pub(crate) mod sequence;
pub(crate) mod usage;
pub(crate) mod walk;

pub(crate) use oxkeeper_export::{entry, json};

//! Snapshot files in ZooKeeper's format (DK033-DK061).
//!
//! This module handles the header, seals, trailers, compression and atomic creation.
//! `oxkeeper-tree` encodes and decodes the body.

pub mod compression;
pub mod format;
pub mod items;
pub mod reader;
pub mod writer;

pub use format::{SnapshotDigest, Trailers};
pub use items::{Item, read_items};
pub use reader::{LoadedSnapshot, load, load_unsealed, looks_valid, verify};
pub use writer::{SnapshotOptions, SnapshotWriter, write_frozen, write_snapshot};

#[cfg(test)]
mod tests;

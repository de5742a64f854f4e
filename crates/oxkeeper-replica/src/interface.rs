//! What passes between the replica and the I/O layer: settings, events and effects.

pub mod admission_io;
pub(crate) mod denial;
pub(crate) mod footprint;
pub mod input;
pub(crate) mod leadership;
pub(crate) mod lease_io;
pub(crate) mod operations;
pub mod options;
pub mod output;
pub(crate) mod step;

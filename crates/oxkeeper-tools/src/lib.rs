//! Offline tools for a server's files: ZooKeeper's log and snapshot toolkits, and Oxkeeper's own
//! checks.
//!
//! Each tool is a module whose `run` takes its arguments and returns an exit code. Tools change
//! files only on request, so they can run alongside a server. The ZooKeeper tools print
//! byte-identical output, even for corrupt files; [`java`] emulates the Java behaviour that this
//! requires. Only [`hash`] contacts a server.

pub mod compare;
pub mod console;
pub mod full_disk;
pub mod hash;
pub mod java;
mod legacy;
pub mod place;
pub mod purge;
pub mod rejoin;
pub mod snapshot;
pub mod summary;
pub mod txnlog;
pub mod verify;

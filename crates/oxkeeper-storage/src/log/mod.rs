//! The transaction log: a sequence of files in ZooKeeper's format, ordered by zxid (DK011-DK032).
//!
//! Record bodies are opaque here, apart from their zxid.

mod block_buffer;
mod duplicates;
pub mod format;
pub mod frames;
pub(crate) mod large_body;
pub(crate) mod order;
pub(crate) mod position;
pub mod reader;
pub(crate) mod record;
pub mod replay;
pub mod truncate;
mod window;
pub mod writer;

pub use reader::{LogFileReader, LogReader, Next, Stop};
pub use record::RawRecord;
pub use writer::{LogOptions, LogWriter, SyncObserver};

#[cfg(test)]
mod tests;

//! The state and queues through which the server's threads communicate. Nothing here starts a
//! thread.

mod backlog;
pub mod combiner;
pub mod connection;
pub(crate) mod core_message;
pub mod core_queue;
pub(crate) mod held_buffers;
pub mod history;
pub(crate) mod hosting;
pub(crate) mod image_reader;
pub(crate) mod incidents;
pub(crate) mod limits;
pub(crate) mod member_history;
pub(crate) mod memory;
pub(crate) mod needed_files;
pub mod options;
mod primitives;
pub mod read_barrier;
pub mod server_state;
pub(crate) mod space;
pub mod state;
pub(crate) mod sync_latency;
pub(crate) mod transfer;
pub(crate) mod views;
pub(crate) mod write_pause;
pub(crate) mod write_queue;

//! ClickHouse Keeper's extensions. The I/O layer decides which connections may use them.
//!
//! Reads depend only on the local server. A write reaches the leader as a multi whose body is an
//! envelope ([`oxkeeper_proto::client::keeper::envelope`]), and becomes a standard multi
//! transaction with one record per part. The server that holds the connection builds the response
//! from the request and that transaction (`pipeline::keeper`).

mod read;

pub(crate) use read::Job;
pub use read::KeeperRead;

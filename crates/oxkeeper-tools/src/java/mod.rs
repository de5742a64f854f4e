//! The Java behaviour that is visible in ZooKeeper's tools: date formats, hash table order, Jute's
//! `toString` and Commons CLI parsing.

pub mod dates;
pub mod numbers;
pub mod options;
pub mod order;
pub mod records;

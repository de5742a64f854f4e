//! Generates load on servers that speak the ZooKeeper client protocol, and measures rates,
//! latencies, and the servers' CPU time and memory.
//!
//! One thread runs an epoll loop ([`swarm`]) over many connections ([`conn`]), which send a
//! [`workload`].

#![forbid(unsafe_code)]

pub mod conn;
pub mod process;
pub mod swarm;
mod tls;
pub mod workload;

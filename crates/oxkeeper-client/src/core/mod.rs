//! The protocol without I/O, clocks, threads or randomness, for simulators and fuzzers.
//!
//! [`session`] is the state machine, [`call`] encodes requests and decodes responses, [`watches`]
//! tracks the watches to restore after a reconnect, [`hosts`] picks the next server, and [`sasl`]
//! is the authentication hook. [`keeper`] has ClickHouse Keeper's extensions.

pub mod call;
pub mod hosts;
pub mod keeper;
mod outcome;
pub mod sasl;
pub mod session;
pub mod watches;

#[cfg(test)]
mod tests;

//! Tests against an embedded server.

mod addresses;
mod common;
mod requests;
mod srv_records;

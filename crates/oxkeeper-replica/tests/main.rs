//! The integration tests form one target, so that they are compiled and linked once.

mod cluster;
mod common;
mod conversation;
mod conversations;
mod ensemble;
mod legacy;
mod sliced_reads;
mod standalone;

//! The integration tests form one target, so that they are compiled and linked once.

mod generated;
mod legacy;
mod pki;
mod stores;

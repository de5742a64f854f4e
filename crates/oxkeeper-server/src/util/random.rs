//! The server's only source of entropy.

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::rng::Rng;
pub use oxkeeper_machine::process::random as from_system;

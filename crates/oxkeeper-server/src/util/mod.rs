//! Small utilities that know nothing about the server.

pub mod clock;
pub mod command_target;
pub(crate) mod io_slices;
pub mod lock;
pub mod log_text;
pub mod panics;
pub mod random;
pub mod rate_log;
pub mod rotating_file;
pub(crate) mod supervisor;
#[cfg(test)]
pub(crate) mod testing;

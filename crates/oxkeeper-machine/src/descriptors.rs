//! The process's file descriptors and their limit (`RLIMIT_NOFILE`). A simulated machine has
//! neither.

use crate::simulation::simulation;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;

/// macOS reports an unlimited hard limit but may reject a soft limit above this (`OPEN_MAX`).
const PORTABLE_LIMIT: u64 = 10_240;

/// The soft limit, or `None` if there is none.
pub fn limit() -> Option<u64> {
    if simulation().is_some() {
        None
    } else {
        getrlimit(Resource::Nofile).current
    }
}

/// Raises the soft limit to the hard limit, as the JVM does. Never lowers it.
pub fn raise_limit() -> io::Result<()> {
    let Some(soft) = limit() else { return Ok(()) };
    let hard = getrlimit(Resource::Nofile).maximum;
    if hard == Some(soft) {
        return Ok(());
    }

    let set = |current| {
        setrlimit(
            Resource::Nofile,
            Rlimit {
                current,
                maximum: hard,
            },
        )
    };
    match set(hard) {
        Err(_) if soft < PORTABLE_LIMIT => Ok(set(Some(PORTABLE_LIMIT))?),
        result => Ok(result?),
    }
}

/// The number of open descriptors, or `None` if the system does not list them.
pub fn count_open() -> Option<u64> {
    if simulation().is_some() {
        return None;
    }

    let entries = std::fs::read_dir("/proc/self/fd")
        .or_else(|_| std::fs::read_dir("/dev/fd"))
        .ok()?;
    Some(entries.count() as u64)
}

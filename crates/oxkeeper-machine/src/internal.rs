//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::headroom::{Headroom, own_bytes};
pub use crate::net::send_window::SendWindow;

pub mod cgroup {
    pub use crate::cgroup::{Cgroup, ReadFile, mounts, number, read_lossy};
}

//! What the I/O layer needs to pace a client's retries during a shortage.

/// How a write has failed for lack of memory or disk space.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Denial {
    /// With an error response.
    Refused,
    /// With a [`crate::Control::Close`].
    Disconnected,
}

//! Keeps a client's send moving while the server takes none of its requests.
//!
//! kazoo gives up on a blocked send after its session timeout divided by the number of servers,
//! which a short stall of the quorum exceeds. Reading without a bound on the rate would fill the
//! buffers with the backlog of every heavy writer.

use oxkeeper_types::Millis;

/// Linux wakes a sender once a third of its buffer of up to 4 MiB is free.
const BYTES_PER_MS: usize = 4 << 10;

/// Begins when a request waits, and ends with the next ordinary read of the socket.
pub(super) struct Trickle {
    starts_at: Millis,
    /// What has been read ahead since then.
    pub bytes: usize,
}

impl Trickle {
    pub(super) fn starting_at(starts_at: Millis) -> Trickle {
        Trickle {
            starts_at,
            bytes: 0,
        }
    }

    /// How much to read ahead now.
    pub(super) fn due(&self, now: Millis) -> usize {
        let elapsed = usize::try_from((now - self.starts_at).0).unwrap_or(0);
        (elapsed * BYTES_PER_MS).saturating_sub(self.bytes)
    }
}

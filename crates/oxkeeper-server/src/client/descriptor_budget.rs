//! Caps client connections so that they cannot use up the file descriptors that storage and peers
//! need.
//!
//! A failure to open the next transaction log is fatal, whereas a refused client tries another
//! server.

use super::admission::ConnectionLimit;
use oxkeeper_machine::descriptors;
use oxkeeper_types::limits::{
    ELECTION_HANDSHAKES_MAX, ELECTION_STRANGERS_MAX, LEARNER_HANDSHAKES_MAX,
};

/// For transaction logs, snapshots, directory syncs, log files, TLS stores and name lookups.
const STORAGE_RESERVE: u64 = 64;

/// For peers that have not identified themselves, plus two sockets and a log reader for each of 32
/// members.
const PEER_RESERVE: u64 =
    (ELECTION_HANDSHAKES_MAX + ELECTION_STRANGERS_MAX + LEARNER_HANDSHAKES_MAX + 3 * 32) as u64;

#[derive(Clone, Copy, Debug)]
pub(crate) struct DescriptorBudget {
    /// Descriptors open before the first client: listeners, pollers and any that the process
    /// inherited.
    baseline: u64,
    reserve: u64,
}

impl DescriptorBudget {
    pub(crate) fn new(has_peers: bool) -> DescriptorBudget {
        let reserve = STORAGE_RESERVE + if has_peers { PEER_RESERVE } else { 0 };
        DescriptorBudget {
            baseline: descriptors::count_open().unwrap_or(0),
            reserve,
        }
    }

    /// Keeps further descriptors from clients.
    pub(crate) fn set_aside(&mut self, count: u64) {
        self.baseline += count;
    }

    /// How many client connections fit under a descriptor limit. A very low limit is split evenly
    /// with the reserve.
    pub(crate) fn connections_max(&self, limit: u64) -> u64 {
        let free = limit.saturating_sub(self.baseline);
        free - self.reserve.min(free.div_ceil(2))
    }

    /// Checks that one more connection fits. Reads the limit each time, because `prlimit` can
    /// change it.
    pub(crate) fn check(&self, connections: usize) -> Result<(), ConnectionLimit> {
        let Some(limit) = descriptors::limit() else {
            return Ok(());
        };

        let max = self.connections_max(limit);
        if (connections as u64) < max {
            return Ok(());
        }

        Err(ConnectionLimit::OpenFiles { max, limit })
    }
}

/// Roughly how many clients a server could accept under this open file limit, for preflight checks.
pub fn connections_under_limit(limit: u64, has_peers: bool) -> u64 {
    DescriptorBudget::new(has_peers).connections_max(limit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_what_the_baseline_and_the_reserve_leave() {
        let max = |has_peers, limit| {
            DescriptorBudget {
                baseline: 20,
                ..DescriptorBudget::new(has_peers)
            }
            .connections_max(limit)
        };
        assert_eq!([max(false, 1024), max(true, 1024)], [940, 684]);
        assert_eq!([256, 21, 10].map(|limit| max(true, limit)), [118, 0, 0]);
    }
}

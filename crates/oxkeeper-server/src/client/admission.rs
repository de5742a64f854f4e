//! Connection counts, in total and per address. Connections count from the accept, so that a burst
//! cannot exceed the limits while they are being set up.

use hashbrown::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

#[doc(hidden)]
pub use crate::legacy::client_port::Admission;

/// Connections from localhost beyond the memory budget, so that the operator's shell and health
/// checks can connect.
const OPERATOR_CONNECTIONS: usize = 8;

/// The limit that refuses a new connection. Its text ends the "Too many connections" log message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum ConnectionLimit {
    #[error("max is {max} in total (maxCnxns)")]
    Total { max: usize },
    #[error("max is {max}")]
    PerAddress { max: usize },
    #[error("max is {max} under the open file limit of {limit}; raise it (ulimit -n, LimitNOFILE)")]
    OpenFiles { max: u64, limit: u64 },
    #[error("there is no memory for more than {max} (memoryLimitInMb)")]
    Memory { max: usize },
}

#[derive(Debug, Default)]
pub struct ConnectionCounts {
    pub total: usize,
    /// The total after the last connection for which there was memory.
    within_budget: usize,
    from: HashMap<IpAddr, usize, foldhash::fast::FixedState>,
}

impl ConnectionCounts {
    /// Whether the memory budget, or else the allowance for localhost, admits one more connection.
    pub(super) fn has_room_for(&mut self, address: IpAddr, has_memory: bool) -> bool {
        if has_memory {
            self.within_budget = self.total + 1;
        }

        let is_local = address == Ipv4Addr::LOCALHOST || address == Ipv6Addr::LOCALHOST;
        has_memory || is_local && self.total < self.within_budget + OPERATOR_CONNECTIONS
    }

    /// Counts a new connection, or returns the limit that refuses it. A limit of 0 means unlimited.
    pub(crate) fn admit(
        &mut self,
        address: IpAddr,
        total_max: usize,
        per_address_max: usize,
    ) -> Result<(), ConnectionLimit> {
        if total_max > 0 && self.total >= total_max {
            return Err(ConnectionLimit::Total { max: total_max });
        }

        let count = self.from.entry(address).or_insert(0);
        if per_address_max > 0 && *count >= per_address_max {
            return Err(ConnectionLimit::PerAddress {
                max: per_address_max,
            });
        }

        *count += 1;
        self.total += 1;
        Ok(())
    }

    /// Removes a closed connection from the counts.
    pub fn left(&mut self, address: IpAddr) {
        self.total -= 1;
        let count = self
            .from
            .get_mut(&address)
            .unwrap_or_else(|| panic!("{address} has no counted connection"));
        *count -= 1;
        if *count == 0 {
            self.from.remove(&address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_apply_per_address_and_in_total() {
        let a = IpAddr::from([10, 0, 0, 1]);
        let b = IpAddr::from([10, 0, 0, 2]);
        let mut admission = ConnectionCounts::default();

        assert!(admission.admit(a, 3, 2).is_ok() && admission.admit(a, 3, 2).is_ok());
        assert_eq!(
            admission.admit(a, 3, 2),
            Err(ConnectionLimit::PerAddress { max: 2 })
        );
        assert!(admission.admit(b, 3, 2).is_ok());
        assert_eq!(
            admission.admit(b, 3, 2),
            Err(ConnectionLimit::Total { max: 3 })
        );

        admission.left(a);
        assert!(admission.admit(b, 3, 2).is_ok());
        assert!(
            (0..100).all(|_| admission.admit(b, 0, 0).is_ok()),
            "0 is no limit"
        );
    }
}

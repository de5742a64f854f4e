//! Connection counts, in total and per address. Connections count from the accept, so that a burst
//! cannot exceed the limits while they are being set up.

use hashbrown::HashMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Connections from localhost beyond the memory budget, so that the operator's shell and health
/// checks can connect.
const OPERATOR_CONNECTIONS: usize = 8;

#[derive(Debug, Default)]
pub struct Admission {
    pub total: usize,
    /// The total after the last connection for which there was memory.
    within_budget: usize,
    from: HashMap<IpAddr, usize, foldhash::fast::FixedState>,
}

impl Admission {
    pub(super) fn has_room_for(&mut self, address: IpAddr, has_memory: bool) -> bool {
        if has_memory {
            self.within_budget = self.total + 1;
        }

        let is_local = address == Ipv4Addr::LOCALHOST || address == Ipv6Addr::LOCALHOST;
        has_memory || is_local && self.total < self.within_budget + OPERATOR_CONNECTIONS
    }

    /// Counts a new connection, or returns the limit that refuses it. A limit of 0 means unlimited.
    pub fn enter(
        &mut self,
        address: IpAddr,
        total_max: usize,
        per_address_max: usize,
    ) -> Result<(), String> {
        if total_max > 0 && self.total >= total_max {
            return Err(format!("max is {total_max} in total (maxCnxns)"));
        }

        let count = self.from.entry(address).or_insert(0);
        if per_address_max > 0 && *count >= per_address_max {
            return Err(format!("max is {per_address_max}"));
        }

        *count += 1;
        self.total += 1;
        Ok(())
    }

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
        let mut admission = Admission::default();

        assert!(admission.enter(a, 3, 2).is_ok() && admission.enter(a, 3, 2).is_ok());
        assert_eq!(admission.enter(a, 3, 2), Err("max is 2".into()));
        assert!(admission.enter(b, 3, 2).is_ok());
        assert_eq!(
            admission.enter(b, 3, 2),
            Err("max is 3 in total (maxCnxns)".into())
        );

        admission.left(a);
        assert!(admission.enter(b, 3, 2).is_ok());
        assert!(
            (0..100).all(|_| admission.enter(b, 0, 0).is_ok()),
            "0 is no limit"
        );
    }
}

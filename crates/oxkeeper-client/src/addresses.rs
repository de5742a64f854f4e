//! The order in which both clients try the addresses of a host name.
//!
//! One name may stand for a whole ensemble (a Kubernetes headless service), so each round tries
//! every address. It may also stand for one dual-stack server that hangs, so after a slow failure
//! the other names come first.

use std::collections::VecDeque;
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;

/// The destination of one connection attempt.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub server: (String, u16),
    /// `None` if the transport resolves the name itself.
    pub address: Option<SocketAddr>,
    /// Another address of this name has already failed in this round.
    is_fallback: bool,
}

impl Target {
    /// One target per address, or a single one for the name if there are no addresses.
    pub(crate) fn all(
        server: &(String, u16),
        addresses: &[SocketAddr],
    ) -> impl Iterator<Item = Target> {
        (0..addresses.len().max(1)).map(|at| Target {
            server: server.clone(),
            address: addresses.get(at).copied(),
            is_fallback: at > 0,
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "{}:{}", self.server.0, self.server.1)
    }
}

#[derive(Default)]
pub(crate) struct Addresses {
    shuffle: bool,
    /// Ignores the resolver's preference for IPv4 or IPv6.
    mix_families: bool,
    preferred: Option<Target>,
    /// Tried once every name has had its first attempt.
    deferred: VecDeque<Target>,
    /// The address of the last connection that was lost.
    lost: Option<SocketAddr>,
}

impl Addresses {
    pub(crate) fn new(shuffle: bool) -> Addresses {
        Addresses {
            shuffle,
            ..Addresses::default()
        }
    }

    pub(crate) fn fully_shuffled() -> Addresses {
        Addresses {
            mix_families: true,
            ..Addresses::new(true)
        }
    }

    /// A target that is due before the next name is resolved.
    pub(crate) fn pending(&mut self, all_names_tried: bool) -> Option<Target> {
        self.preferred
            .take()
            .or_else(|| all_names_tried.then(|| self.deferred.pop_front())?)
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.preferred.is_none() && self.deferred.is_empty()
    }

    /// Returns the first target for a resolved name and defers the others.
    pub(crate) fn begin(
        &mut self,
        server: &(String, u16),
        mut addresses: Vec<SocketAddr>,
    ) -> Target {
        // The resolver's preferred family stays first, because `ip` ACLs depend on it.
        let ipv4_first = addresses.first().is_some_and(SocketAddr::is_ipv4);
        let random = RandomState::new();
        addresses.sort_by_key(|&address| {
            let is_other_family = address.is_ipv4() != ipv4_first && !self.mix_families;
            let was_lost = Some(address) == self.lost;
            let rank = self.shuffle.then(|| random.hash_one(address));
            (is_other_family, was_lost, rank)
        });

        let mut targets = Target::all(server, &addresses);
        let first = targets.next().expect("every name has a target");
        self.deferred.extend(targets);
        first
    }

    /// Records a failure to connect and returns whether to report it: a closed port on a fallback
    /// address must not hide a more useful error, such as a bad certificate on the first one.
    pub(crate) fn failed(&mut self, target: &Target, error: &io::Error) -> bool {
        use ErrorKind::{AddrNotAvailable, ConnectionRefused, NetworkUnreachable};
        let failed_fast = matches!(
            error.kind(),
            AddrNotAvailable | ConnectionRefused | NetworkUnreachable
        );
        if !failed_fast {
            return true;
        }

        let sibling = self
            .deferred
            .iter()
            .position(|other| other.server == target.server);
        self.preferred = sibling.and_then(|at| self.deferred.remove(at));
        !target.is_fallback
    }

    /// Starts a new round after a working connection to `target` has ended.
    pub(crate) fn restart(&mut self, target: &Target, preferred: Option<Target>) {
        *self = Addresses {
            lost: target.address,
            preferred,
            deferred: VecDeque::new(),
            ..*self
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_full_shuffle_mixes_the_address_families() {
        let all = ["127.0.0.1:1", "127.0.0.2:1", "127.0.0.3:1", "[::1]:1"]
            .map(|text| text.parse().unwrap());
        let distinct_firsts = |mut addresses: Addresses| {
            let firsts = (0..500).map(|_| {
                let first = addresses.begin(&("zk".into(), 1), all.into());
                addresses.restart(&first, None);
                first.address
            });
            std::collections::BTreeSet::from_iter(firsts.skip(1)).len()
        };

        assert_eq!(
            [Addresses::new(true), Addresses::fully_shuffled()].map(distinct_firsts),
            [3, 4]
        );
    }

    #[test]
    fn a_refusal_moves_on_to_the_next_address_and_a_timeout_to_the_next_name() {
        let all = [1, 2, 3].map(|n| SocketAddr::from(([127, 0, 0, n], 2181)));
        let mut addresses = Addresses::new(false);
        let server = ("zk".to_string(), 2181);

        let first = addresses.begin(&server, all.into());
        assert!(addresses.failed(&first, &ErrorKind::ConnectionRefused.into()));

        let second = addresses.pending(false).unwrap();
        assert!(addresses.failed(&second, &ErrorKind::TimedOut.into()));
        assert!(addresses.pending(false).is_none() && !addresses.is_exhausted());

        let third = addresses.pending(true).unwrap();
        assert!(!addresses.failed(&third, &ErrorKind::ConnectionRefused.into()));
        assert!(addresses.is_exhausted());
        assert_eq!(
            [first.address, second.address, third.address],
            all.map(Some)
        );

        addresses.restart(&first, None);
        assert_eq!(
            addresses.begin(&server, all.into()).address,
            second.address,
            "the lost address goes last"
        );
    }
}

//! Confirms through DNS that a name in a peer's certificate belongs to the peer's address.
//!
//! A name counts only if it resolves to that address. The candidates are the certificate's own
//! names, which admits a server that is not a member yet, and optionally the address's reverse DNS
//! name, as in ZooKeeper's `ZKTrustManager`.

use crate::names::{self, dns_names};
use rustls::pki_types::CertificateDer;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// For handshakes that share a thread with elections. After a slower lookup, the next attempt
/// succeeds.
pub(crate) const SHORT_WAIT: Duration = Duration::from_millis(20);

/// Longer than any peer waits between two attempts.
const LIFETIME: Duration = Duration::from_secs(300);

/// Resolves a name and a port. It may block.
pub(crate) type Forward = fn(&str, u16) -> io::Result<Vec<SocketAddr>>;

/// Returns the name that a reverse lookup gives. It may block.
pub(crate) type Reverse = fn(IpAddr) -> Option<String>;

/// The names that may stand for a peer's address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Candidates {
    OwnAndReverse,
    /// For a dialled peer. Otherwise the holder of any certificate from a trusted CA could pose as
    /// a member, by pointing a name of its own at the member's address.
    ReverseOnly,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Source {
    Certificate,
    ReverseLookup,
}

#[derive(Debug)]
pub(crate) struct NameLookup {
    pub forward: Forward,
    reverse: Option<Reverse>,
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    finished: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// When each name was seen to resolve to an address.
    confirmed: BTreeMap<(IpAddr, String, Source), Instant>,
    /// One lookup runs at a time.
    is_running: bool,
}

impl NameLookup {
    pub(crate) fn new(reverse: Option<Reverse>) -> NameLookup {
        NameLookup {
            forward: |name, port| Ok((name, port).to_socket_addrs()?.collect()),
            reverse,
            shared: Arc::default(),
        }
    }

    pub(crate) fn has_reverse(&self) -> bool {
        self.reverse.is_some()
    }

    /// Waits up to `wait` for a lookup. The certificate's chain must have been verified.
    pub(crate) fn confirms(
        &self,
        certificate: &CertificateDer<'_>,
        address: IpAddr,
        candidates: Candidates,
        wait: Duration,
    ) -> bool {
        let start = Instant::now();
        let mut has_started = false;
        let mut state = self.shared.lock();
        loop {
            if state.confirms(certificate, address, candidates) {
                return true;
            }

            if !state.is_running {
                if has_started || !self.start(certificate, address, candidates) {
                    return false;
                }
                state.is_running = true;
                has_started = true;
            }

            let Some(left) = wait.checked_sub(start.elapsed()) else {
                return false;
            };
            let woken = self.shared.finished.wait_timeout(state, left);
            state = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    /// Returns false if there is nothing to look up, or no thread.
    fn start(
        &self,
        certificate: &CertificateDer<'_>,
        address: IpAddr,
        candidates: Candidates,
    ) -> bool {
        let names = match candidates {
            Candidates::OwnAndReverse => dns_names(certificate).unwrap_or_default(),
            Candidates::ReverseOnly => Vec::new(),
        };
        let reverse = self.reverse;
        if names.is_empty() && reverse.is_none() {
            return false;
        }

        let forward = self.forward;
        let shared = self.shared.clone();
        let look_up = move || {
            let own = names.into_iter().map(|name| (name, Source::Certificate));
            let reversed = reverse.into_iter().filter_map(|reverse| reverse(address));
            let found = own
                .chain(reversed.map(|name| (name, Source::ReverseLookup)))
                .find(|(name, _)| resolves_to(forward, name, address));

            let mut state = shared.lock();
            if let Some((name, source)) = found {
                state
                    .confirmed
                    .insert((address, name, source), Instant::now());
            }
            state.is_running = false;
            shared.finished.notify_all();
        };
        let thread = thread::Builder::new().name("tls-names".into());
        thread.spawn(look_up).is_ok()
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn confirms(
        &mut self,
        certificate: &CertificateDer<'_>,
        address: IpAddr,
        candidates: Candidates,
    ) -> bool {
        self.confirmed.retain(|_, since| since.elapsed() < LIFETIME);
        self.confirmed.keys().any(|(found, name, source)| {
            let counts =
                candidates == Candidates::OwnAndReverse || *source == Source::ReverseLookup;
            counts && *found == address && names::verify(certificate, name).is_ok()
        })
    }
}

fn resolves_to(forward: Forward, name: &str, address: IpAddr) -> bool {
    forward(name, 0).is_ok_and(|found| {
        found
            .iter()
            .any(|found| found.ip().to_canonical() == address)
    })
}

//! Confirms that a DNS name in a peer's certificate resolves to the peer's address.
//!
//! That admits a server that is not a member yet. ZooKeeper uses a reverse lookup for this, which
//! the owner of the address controls. Here the CA has signed the name.

use crate::names::dns_names;
use rustls::pki_types::CertificateDer;
use std::collections::BTreeMap;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Handshakes share a thread with elections. After a slower lookup, the peer's next attempt
/// succeeds.
const WAIT_MAX: Duration = Duration::from_millis(20);

/// Longer than any peer waits between two attempts.
const LIFETIME: Duration = Duration::from_secs(300);

/// When each name was seen to resolve to an address.
type Confirmed = BTreeMap<(String, IpAddr), Instant>;

#[derive(Debug, Default)]
pub(crate) struct NameLookup {
    confirmed: Arc<Mutex<Confirmed>>,
    /// One lookup runs at a time.
    worker: Mutex<Option<JoinHandle<()>>>,
}

impl NameLookup {
    /// The certificate's chain must have been verified.
    pub(crate) fn confirms(&self, certificate: &CertificateDer<'_>, address: IpAddr) -> bool {
        let names = dns_names(certificate).unwrap_or_default();
        if !names.is_empty() && !self.is_confirmed(&names, address) {
            self.look_up(names.clone(), address);
        }

        self.is_confirmed(&names, address)
    }

    fn is_confirmed(&self, names: &[String], address: IpAddr) -> bool {
        let mut confirmed = lock(&self.confirmed);
        confirmed.retain(|_, since| since.elapsed() < LIFETIME);
        confirmed
            .keys()
            .any(|(name, found)| *found == address && names.contains(name))
    }

    fn look_up(&self, names: Vec<String>, address: IpAddr) {
        let mut worker = lock(&self.worker);
        if worker.as_ref().is_some_and(|thread| !thread.is_finished()) {
            return;
        }

        let confirmed = self.confirmed.clone();
        let (running, finished) = mpsc::channel::<()>();
        let spawned = thread::Builder::new()
            .name("tls-names".into())
            .spawn(move || {
                if let Some(name) = names.into_iter().find(|name| resolves_to(name, address)) {
                    lock(&confirmed).insert((name, address), Instant::now());
                }
                drop(running);
            });

        *worker = spawned.ok();
        let _ = finished.recv_timeout(WAIT_MAX);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn resolves_to(name: &str, address: IpAddr) -> bool {
    (name, 0)
        .to_socket_addrs()
        .is_ok_and(|mut found| found.any(|found| found.ip().to_canonical() == address))
}

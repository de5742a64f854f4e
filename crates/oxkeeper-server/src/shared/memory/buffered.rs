//! One connection's part of the buffers, which several threads fill.

use super::ledger::{Account, Ledger};
use crate::util::lock::lock;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use oxkeeper_machine::sync::{Mutex, Weak};
use std::time::Duration;

/// A client that neither reads nor completes its request for this long is stuck.
const STUCK_MICROS: u64 = 2_000_000;

/// The memory that one connection holds beyond an idle one's.
#[derive(Debug, Default)]
pub(crate) struct Buffered {
    /// Requests and identities, which the I/O thread sets.
    input: AtomicUsize,
    /// Unsent output, which the I/O thread sets.
    own: AtomicUsize,
    /// Set under the outbox's lock.
    outbox: AtomicUsize,
    /// Output that the socket has accepted but not sent.
    in_socket: AtomicUsize,
    /// Since when it has held any, in microseconds.
    since: AtomicU64,
    /// When the client last made progress, in microseconds. The maximum while it waits for the
    /// server.
    pub progress_at: AtomicU64,
    pub has_unsent: AtomicBool,
    /// Its pipeline is full, or its write waits in the queue of writes right after its previous one did.
    pub is_backlogged: AtomicBool,
    pub socket: Mutex<Weak<TcpStream>>,
}

impl Buffered {
    /// Without shared buffers, which `HeldBuffers` counts.
    pub(crate) fn bytes(&self) -> usize {
        self.kept() + self.outbox()
    }

    /// The part of that which can outlast the connection's next turn.
    pub(crate) fn kept(&self) -> usize {
        self.input.load(Relaxed) + self.own.load(Relaxed) + self.in_socket()
    }

    pub(crate) fn in_socket(&self) -> usize {
        self.in_socket.load(Relaxed)
    }

    pub(crate) fn is_stuck(&self, now: u64) -> bool {
        self.is_idle_for(STUCK_MICROS, now)
    }

    /// Whether the client has held memory for this long without making progress.
    pub(crate) fn is_idle_for(&self, micros: u64, now: u64) -> bool {
        let idle = self
            .age(now)
            .min(now.saturating_sub(self.progress_at.load(Relaxed)));
        if idle < micros {
            return false;
        }

        // A socket becomes writable only once much of its buffer is free, and its thread may be
        // late, so ask the kernel.
        let socket = lock(&self.socket)
            .upgrade()
            .filter(|_| self.has_unsent.load(Relaxed));
        !socket.is_some_and(|socket| socket.is_draining(Duration::from_micros(micros)))
    }

    /// For how long it has held any, in microseconds.
    pub(crate) fn age(&self, now: u64) -> u64 {
        now.saturating_sub(self.since.load(Relaxed))
    }

    pub(crate) fn outbox(&self) -> usize {
        self.outbox.load(Relaxed)
    }

    /// Returns whether it has grown.
    #[inline]
    pub(crate) fn set_input(
        &self,
        ledger: &Ledger,
        bytes: usize,
        now: impl FnOnce() -> u64,
    ) -> bool {
        self.set(&self.input, Account::Input, ledger, bytes, now)
    }

    #[inline]
    pub(crate) fn set_own(&self, ledger: &Ledger, bytes: usize, now: impl FnOnce() -> u64) -> bool {
        self.set(&self.own, Account::Buffers, ledger, bytes, now)
    }

    #[inline]
    pub(crate) fn set_in_socket(
        &self,
        ledger: &Ledger,
        bytes: usize,
        now: impl FnOnce() -> u64,
    ) -> bool {
        self.set(&self.in_socket, Account::Buffers, ledger, bytes, now)
    }

    pub(crate) fn set_outbox(
        &self,
        ledger: &Ledger,
        bytes: usize,
        now: impl FnOnce() -> u64,
    ) -> bool {
        self.set(&self.outbox, Account::Outboxes, ledger, bytes, now)
    }

    /// Sets one part, and adjusts the server's total. Returns whether the part has grown.
    #[inline]
    fn set(
        &self,
        part: &AtomicUsize,
        account: Account,
        ledger: &Ledger,
        bytes: usize,
        now: impl FnOnce() -> u64,
    ) -> bool {
        let before = part.load(Relaxed);
        if before != bytes {
            if self.bytes() == 0 {
                self.since.store(now(), Relaxed);
            }
            part.store(bytes, Relaxed);
            ledger.change(account, before, bytes);
        }
        bytes > before
    }
}

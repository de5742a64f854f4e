//! The one record of a server's memory.
//!
//! Code that holds bytes of its own keeps a [`Reservation`] next to them, which returns them when it
//! is dropped. The pure crates can hold none, so the core measures the tree, the watches and the
//! replica's queues, and enters those.

use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// What an operator sees, in order of priority.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Use {
    Data,
    Writes,
    Buffers,
    Snapshots,
    Caches,
}

impl Use {
    pub(crate) const ALL: [Use; 5] = [
        Use::Data,
        Use::Writes,
        Use::Buffers,
        Use::Snapshots,
        Use::Caches,
    ];

    pub(crate) fn label(self) -> &'static str {
        match self {
            Use::Data => "data",
            Use::Writes => "writes",
            Use::Buffers => "buffers",
            Use::Snapshots => "snapshots",
            Use::Caches => "caches",
        }
    }

    #[inline]
    fn accounts(self) -> &'static [Account] {
        match self {
            Use::Data => &[Account::Tree, Account::Watches, Account::Connections],
            Use::Writes => &[Account::Writes, Account::PipelinedReads],
            Use::Buffers => &[Account::Input, Account::Buffers, Account::Outboxes],
            Use::Snapshots => &[Account::SavedNodes, Account::Synchronisation],
            Use::Caches => &[Account::Listings, Account::History, Account::LearnerQueues],
        }
    }
}

/// The parts of the uses.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Account {
    Tree,
    Watches,
    /// What connections take while they are idle.
    Connections,
    /// Requests and transactions, until they are applied and logged.
    Writes,
    /// The expected responses of the reads between a connection's writes.
    PipelinedReads,
    /// The clients' unprocessed requests and their identities.
    Input,
    /// The clients' unsent output.
    Buffers,
    /// The core's output, until the connection's next turn.
    Outboxes,
    /// Old versions of nodes, for snapshots and large reads in progress.
    SavedNodes,
    /// The tree and the transactions that synchronise a learner, on either side.
    Synchronisation,
    Listings,
    /// Recent transactions.
    History,
    /// The packets that learners' sockets have not accepted yet.
    LearnerQueues,
}

const ACCOUNTS: usize = Account::LearnerQueues as usize + 1;

#[derive(Debug, Default)]
pub(crate) struct Ledger([AtomicU64; ACCOUNTS]);

impl Ledger {
    /// An empty reservation.
    pub(crate) fn open(self: &Arc<Ledger>, account: Account) -> Reservation {
        Reservation {
            ledger: self.clone(),
            account,
            bytes: 0,
        }
    }

    #[inline]
    pub(crate) fn balance(&self, account: Account) -> u64 {
        self.0[account as usize].load(Relaxed)
    }

    #[inline]
    pub(crate) fn used_by(&self, by: Use) -> u64 {
        let balances = by.accounts().iter().map(|account| self.balance(*account));
        balances.sum()
    }

    #[inline]
    pub(super) fn used_by_others(&self, than: Use) -> u64 {
        let others = Use::ALL.into_iter().filter(|other| *other != than);
        others.map(|other| self.used_by(other)).sum()
    }

    /// For an account that one thread measures as a whole.
    #[inline]
    pub(super) fn set(&self, account: Account, bytes: u64) {
        self.0[account as usize].store(bytes, Relaxed);
    }

    #[inline]
    pub(super) fn change(&self, account: Account, before: usize, after: usize) {
        // Adding the wrapped difference subtracts if the amount has shrunk.
        let difference = (after as u64).wrapping_sub(before as u64);
        self.0[account as usize].fetch_add(difference, Relaxed);
    }
}

/// Bytes of one account. An unchanged size costs no atomic operation.
#[derive(Debug)]
pub(crate) struct Reservation {
    ledger: Arc<Ledger>,
    account: Account,
    bytes: usize,
}

impl Reservation {
    #[inline]
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The sum of all reservations of its account.
    pub(crate) fn account_balance(&self) -> u64 {
        self.ledger.balance(self.account)
    }

    #[inline]
    pub(crate) fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.ledger.change(self.account, self.bytes, bytes);
            self.bytes = bytes;
        }
    }

    /// Grows by `bytes`, unless its account would then exceed `balance_max`.
    pub(crate) fn try_grow(&mut self, bytes: usize, balance_max: u64) -> bool {
        let grow = |balance| Some(balance + bytes as u64).filter(|sum| *sum <= balance_max);
        let balance = &self.ledger.0[self.account as usize];
        let has_grown = balance.try_update(Relaxed, Relaxed, grow).is_ok();

        if has_grown {
            self.bytes += bytes;
        }
        has_grown
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_account_belongs_to_one_use() {
        let accounts = Use::ALL.iter().flat_map(|by| by.accounts());
        assert!(accounts.map(|account| *account as usize).eq(0..ACCOUNTS));
    }

    #[test]
    fn reservations_share_a_bound_and_return_their_bytes() {
        let ledger = Arc::new(Ledger::default());
        let mut first = ledger.open(Account::Synchronisation);
        let mut second = ledger.open(Account::Synchronisation);

        first.resize(70);
        assert!(!second.try_grow(31, 100));
        assert!(second.try_grow(30, 100));
        assert_eq!(ledger.used_by_others(Use::Data), 100);

        drop(first);
        assert_eq!(ledger.used_by(Use::Snapshots), 30);
        assert_eq!(ledger.used_by_others(Use::Snapshots), 0);
    }
}

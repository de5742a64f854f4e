//! Enters what the replica holds into the ledger, and reports its progress to the write queue.

use crate::shared::core_queue::CoreQueue;
use crate::shared::history::Backlog;
use crate::shared::memory::{Account, MemoryState, Reservation, Use};
use crate::shared::sync_latency::WRITE_MS_MAX;
use crate::shared::write_queue::{CommitWindow, Round};
use oxkeeper_machine::sync::atomic::Ordering::Relaxed;
use oxkeeper_replica::internal::Footprint;
use oxkeeper_types::Millis;

/// An election waits until the disk has written its queue, so that should take one sync.
const BACKLOG_TIME: Millis = Millis(WRITE_MS_MAX as i64);

pub(super) struct InFlight {
    writes: Reservation,
    history: Reservation,
    window: CommitWindow,
    /// The weight of the clients' requests that the replica has taken since the last report.
    pub taken: usize,
}

impl InFlight {
    pub(super) fn new(memory: &MemoryState) -> InFlight {
        InFlight {
            writes: memory.ledger.open(Account::Writes),
            history: memory.ledger.open(Account::History),
            window: CommitWindow::default(),
            taken: 0,
        }
    }

    /// Runs at the end of each round.
    #[inline]
    pub(super) fn report(
        &mut self,
        core: &CoreQueue,
        held: Footprint,
        disk: &Backlog,
        now: Millis,
    ) {
        let taken = std::mem::take(&mut self.taken);
        let growth = self.window.on_round(Round {
            now,
            taken,
            unfinished: held.own_requests,
            unapplied: held.transactions,
            logged: core.space.queued(),
            sync_ms: disk.sync_ms.load(Relaxed),
            confirmed_sync_ms: disk.confirmed_sync_ms.load(Relaxed),
        });
        core.writes.publish(taken, held.own_requests, growth);
        disk.fit_window(core.memory.window());

        // The disk's queue and Zab's history share the encoded transactions.
        let encoded = held.transactions.max(disk.bytes());
        let reserved = reserved_by_link(&core.memory, held);
        let others = held.own_requests + (held.transactions - reserved) + held.held;
        self.writes.resize(others + (encoded - reserved));
        self.history.resize(held.history.saturating_sub(encoded));

        disk.extend_to(match wanted_backlog(core, disk, held.zookeeper_patience) {
            0 => 0,
            bytes => {
                let in_memory = core.memory.room(Use::Writes).saturating_sub(others as u64);
                bytes.min(in_memory).min(core.space.backlog_max())
            }
        });
    }
}

/// How long the disk's queue may be if there is memory and disk space for it.
///
/// What a learner does not read piles up in ZooKeeper's heap, and holds up its PINGs and commits. An
/// Oxkeeper leader leaves it in its log, so that backlog is not worth any memory that clients may need.
#[inline]
fn wanted_backlog(core: &CoreQueue, disk: &Backlog, zookeeper_patience: Option<Millis>) -> u64 {
    let Some(patience) = zookeeper_patience else {
        return match disk.writable_within(BACKLOG_TIME) {
            0 => 0,
            bytes => bytes.min(core.memory.assured_writes()),
        };
    };

    let time = Millis(patience.0 / 2);
    disk.loggable_within(time).max(disk.writable_within(time))
}

/// The part of the transactions in flight that the link's reservation covers. Until UPTODATE, it
/// reserves for their packets, whose values the decoded and the encoded form share.
#[inline]
fn reserved_by_link(memory: &MemoryState, held: Footprint) -> usize {
    if !held.is_catching_up {
        return 0;
    }

    let reserved = memory.ledger.balance(Account::Synchronisation);
    held.transactions.min(reserved as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_that_synchronise_a_learner_are_reserved_once() {
        let core = CoreQueue::default();
        let mut in_flight = InFlight::new(&core.memory);
        let mut diff = core.memory.ledger.open(Account::Synchronisation);
        diff.resize(900);

        let mut writes_and_history = |is_catching_up, transactions| {
            let held = Footprint {
                transactions,
                history: transactions,
                is_catching_up,
                ..Footprint::default()
            };
            in_flight.report(&core, held, &Backlog::default(), Millis(0));
            in_flight.writes.bytes() + in_flight.history.bytes()
        };
        assert_eq!(writes_and_history(true, 900), 0);
        assert_eq!(writes_and_history(true, 1000), 200);
        assert_eq!(writes_and_history(false, 1000), 2000);
    }
}

//! Keeps the memory accounts current, passes the tree's budget to the replica, and reports
//! shortages to the operator.

use crate::observability::journal::{Journal, Kind};
use crate::observability::process::anonymous_bytes;
use crate::shared::memory::{Account, MemoryState, Use};
use oxkeeper_replica::WatchTable;
use oxkeeper_replica::space::Shortage;
use oxkeeper_tree::Tree;
use oxkeeper_types::{Millis, SessionId};

/// Watches change without the core, so it also measures between writes.
const INTERVAL: Millis = Millis(100);

/// At the memory limit each delete ends the refusals. That is logged only once they have stayed
/// away for this long.
const MEMORY_QUIET: Millis = Millis(10_000);

/// Between two warnings about a shortage that lasts or keeps returning.
const WARNING_INTERVAL: Millis = Millis(60_000);

#[derive(Default)]
pub(super) struct Budgets {
    next_measurement: Millis,
    /// What the replica knows.
    tree_budget: Option<u64>,
    /// The same, if resident memory has lowered it.
    backstop: Option<u64>,
    writes_room: u64,
    has_warned: bool,
    logged: Shortage,
    last_refusal: Millis,
    next_overrun_warning: Millis,
    next_multi_warning: Millis,
    next_resident_warning: Millis,
}

impl Budgets {
    pub(crate) fn is_due(&self, now: Millis) -> bool {
        now >= self.next_measurement
    }

    pub(crate) fn measure(
        &mut self,
        memory: &MemoryState,
        tree: &Tree,
        watches: &mut WatchTable,
        now: Millis,
    ) {
        self.next_measurement = now + INTERVAL;
        memory.publish(tree.memory(), watches.memory());

        let limits = watches.limits_mut();
        limits.bytes_max = memory.watches_max();
        limits.delivery_bytes_max = Some(memory.buffers_max());
        limits.restored_bytes = memory.restored_watches_reserve();
    }

    /// Makes the replica measure the tree again, which compaction shrinks without a write.
    pub(crate) fn resend(&mut self) {
        self.tree_budget = None;
    }

    /// The tree's budget, if it has changed.
    pub(crate) fn take_change(&mut self, memory: &MemoryState, is_member: bool) -> Option<u64> {
        let estimated = memory.tree_budget(is_member)?;
        self.backstop = Some(memory.backstop()).filter(|backstop| *backstop < estimated);

        let budget = self.backstop.unwrap_or(estimated);
        let previous = self.tree_budget.replace(budget);
        (previous != Some(budget)).then_some(budget)
    }

    /// The room for writes, if it has changed by enough to matter.
    pub(crate) fn take_writes_room(&mut self, memory: &MemoryState) -> Option<u64> {
        let room = memory.room(Use::Writes);
        (room.abs_diff(self.writes_room) > room / 64).then(|| {
            self.writes_room = room;
            room
        })
    }

    /// Warns when memory use reaches the warning level, and again only after it has fallen by an
    /// eighth.
    pub(crate) fn warn_if_low(&mut self, memory: &MemoryState, journal: &Journal) {
        let Some(limit) = memory.limit() else { return };

        let threshold = if self.has_warned {
            limit.warning() / 8 * 7
        } else {
            limit.warning()
        };
        let was_low = std::mem::replace(&mut self.has_warned, memory.used() >= threshold);
        if self.has_warned && !was_low {
            let [tree, watches, connections] = memory.uses().map(|(_, bytes)| bytes >> 20);
            let text = format!(
                "memory is running low: of a budget of {} MiB, the tree needs {tree} MiB, watches \
                 {watches} MiB and connections {connections} MiB. Delete nodes, or raise the \
                 limit of {} MiB set by {}",
                limit.budget() >> 20,
                limit.bytes >> 20,
                limit.source
            );
            tracing::warn!("{text}");
            journal.note(Kind::MemoryLow, text);
        }
    }

    /// Warns if resident memory is the reason for refusing writes. Call this after
    /// [`Budgets::take_change`], because the next measurement may lift the backstop again.
    pub(crate) fn warn_if_resident(&mut self, memory: &MemoryState, now: Millis) {
        let is_reached = self
            .backstop
            .is_some_and(|backstop| memory.ledger.balance(Account::Tree) >= backstop);
        if !is_reached || now < self.next_resident_warning {
            return;
        }
        let Some((limit, resident)) = memory.limit().zip(anonymous_bytes()) else {
            return;
        };

        self.next_resident_warning = now + WARNING_INTERVAL;
        tracing::warn!(
            "{} MiB are resident, so the memory budget counts as used up. Delete nodes, or raise \
             the limit of {} MiB set by {}",
            resident >> 20,
            limit.bytes >> 20,
            limit.source
        );
    }

    pub(crate) fn log_overrun(&mut self, session: SessionId, now: Millis) {
        if now < self.next_overrun_warning {
            return;
        }

        self.next_overrun_warning = now + WARNING_INTERVAL;
        tracing::warn!(
            "rejected a write of session {session}: a ZooKeeper member forwards more than the \
             quorum commits, and this leader or its observer master has no memory to queue it. Lower \
             globalOutstandingLimit on that member, or raise the memory limit"
        );
    }

    pub(crate) fn log_refused_multi(&mut self, session: SessionId, bytes: usize, now: Millis) {
        if now < self.next_multi_warning {
            return;
        }

        self.next_multi_warning = now + WARNING_INTERVAL;
        tracing::warn!(
            "refused a multi of {bytes} bytes from session {session} with NotReadOnly (-119): there \
             is no memory for so many operations. Split it, or raise the memory limit"
        );
    }

    /// Logs when the replica starts or stops refusing writes for lack of memory or disk space.
    #[inline]
    pub(crate) fn log_refusals(&mut self, shortage: Shortage, journal: &Journal, now: Millis) {
        if shortage != Shortage::None {
            self.last_refusal = now;
        }

        let may_return = shortage < self.logged && self.logged == Shortage::Memory;
        if shortage == self.logged || may_return && now - self.last_refusal < MEMORY_QUIET {
            return;
        }

        // The end of a shortage is journalled under the same kind as its start.
        let kind = match (shortage, self.logged) {
            (Shortage::Memory, _) | (Shortage::None, Shortage::Memory) => Kind::MemoryFull,
            _ => Kind::DiskFull,
        };
        let text = match shortage {
            Shortage::None => "no longer refusing creates and updates",
            Shortage::Memory => {
                "refusing creates and larger values with NotReadOnly (-119), because the memory \
                 budget is used up on the leader or too many members. Reads, deletes, other \
                 updates and sessions continue, and small writes use a reserve"
            }
            _ => {
                "refusing creates and updates with NotReadOnly (-119), because the disk is full \
                 on too many members. Reads, deletes and sessions continue, and small writes use \
                 a reserve"
            }
        };
        if shortage == Shortage::None {
            tracing::info!("{text}")
        } else {
            tracing::error!("{text}")
        }

        self.logged = shortage;
        journal.note(kind, text);
    }
}

//! Chooses between DIFF, TRUNC and SNAP from the leader's window and the learner's last zxid
//! (ZooKeeper's `LearnerHandler.syncFollower`, QP060 to QP072).
//!
//! Invariant: two histories that share a zxid are equal up to it. A zxid is proposed once, by its
//! epoch's only leader, to followers that hold everything before it.

use oxkeeper_proto::extension::capability;
use oxkeeper_types::Zxid;
use oxkeeper_types::persist::TxnBytes;

use crate::history::History;

/// A bit of a learner's protocol version: it prefers TRUNC to SNAP even if a later epoch follows
/// the truncation point.
pub const TRUNCATES_ACROSS_EPOCHS: i32 = capability::TRUNCATES_ACROSS_EPOCHS.bits();

/// How a synchronisation starts. The remaining committed transactions follow as PROPOSAL and COMMIT
/// pairs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SyncPlan {
    /// The learner's history is a prefix of ours.
    Diff { after: Zxid },
    /// The learner has transactions that we lack.
    Trunc { to: Zxid },
    /// The whole state.
    Snap,
    /// The log on disk may reach back to the learner: read it and plan again.
    ReadLog,
}

/// The settings that restrict the choice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Means {
    /// `zookeeper.forceSnapshotSync`
    pub force_snapshot: bool,
    /// The log on disk may be read.
    pub log: bool,
    /// The learner has set [`TRUNCATES_ACROSS_EPOCHS`].
    pub across_epochs: bool,
}

/// Chooses from the window: the committed transactions that are in memory.
///
/// For example, with a window of ⟨1, 4⟩, ⟨1, 5⟩ and ⟨3, 1⟩:
///
/// | The learner's last zxid | Plan |
/// |---|---|
/// | ⟨1, 1⟩ | Read the log, which may reach back that far |
/// | ⟨1, 4⟩ | DIFF |
/// | ⟨1, 6⟩ | TRUNC to ⟨1, 5⟩ if it [`TRUNCATES_ACROSS_EPOCHS`], otherwise SNAP |
/// | ⟨2, 1⟩ | SNAP, because we cannot know where its epoch 1 ends |
/// | ⟨3, 2⟩ | TRUNC to ⟨3, 1⟩ |
pub(crate) fn choose(history: &History, learner_last: Zxid, means: Means) -> SyncPlan {
    let offered = history.offered();
    if means.force_snapshot || learner_last < Zxid::ZERO {
        return SyncPlan::Snap;
    }
    if learner_last == offered {
        return SyncPlan::Diff {
            after: learner_last,
        };
    }

    if learner_last == Zxid::ZERO {
        // An empty history may lack initial state that did not come from transactions
        // (ZOOKEEPER-4352, BG018).
        return SyncPlan::Snap;
    }

    // ZooKeeper reports ⟨epoch, 0⟩ after an election, or after a SNAP from a leader without
    // transactions. No log holds that zxid.
    let is_epoch_start = learner_last.counter() == 0;
    if learner_last > offered {
        return if is_epoch_start || !is_transaction(offered) {
            SyncPlan::Snap
        } else {
            SyncPlan::Trunc { to: offered }
        };
    }

    if learner_last >= history.after() {
        return choose_within_window(history, learner_last, means);
    }

    if means.log {
        SyncPlan::ReadLog
    } else {
        SyncPlan::Snap
    }
}

/// The learner's last zxid falls into the span of what is in memory.
fn choose_within_window(history: &History, learner_last: Zxid, means: Means) -> SyncPlan {
    // Our last zxid that is not above the learner's.
    let mut previous = history.after();
    for (zxid, _) in history.offered_entries() {
        if *zxid > learner_last {
            break;
        }
        previous = *zxid;
    }

    // A shared zxid means that the learner's history is a prefix of ours. So does ⟨e, 0⟩, which
    // stands for the history with which epoch e began.
    if previous == learner_last || learner_last.counter() == 0 {
        return SyncPlan::Diff {
            after: learner_last,
        };
    }

    // The learner has a transaction that was never committed. It has all earlier ones of its epoch,
    // so it has `previous` if that is one. ZooKeeper does not use this (QP071).
    let has_previous = means.across_epochs && previous.epoch() == learner_last.epoch();
    // ZooKeeper's condition: our history continues in the learner's epoch.
    let next = history
        .entries_after(learner_last)
        .next()
        .map(|(zxid, _)| *zxid);
    let is_same_epoch = next.is_some_and(|next| next.epoch() == learner_last.epoch());
    if (is_same_epoch || has_previous) && is_transaction(previous) {
        SyncPlan::Trunc { to: previous }
    } else {
        SyncPlan::Snap
    }
}

/// Whether a log can be truncated to `zxid`. Zero and ⟨e, 0⟩ are not transactions, and ZooKeeper
/// keeps the next transaction if it truncates there (BG029).
fn is_transaction(zxid: Zxid) -> bool {
    zxid.counter() > 0
}

/// Plans again with `older`, the log on disk after the learner's last zxid. It must reach the
/// window without a gap. The caller omits its uncommitted entries (ZOOKEEPER-2846, BG019).
pub(crate) fn choose_with_log(
    history: &History,
    learner_last: Zxid,
    older: Option<&[(Zxid, TxnBytes)]>,
    force_snapshot: bool,
) -> SyncPlan {
    let plan = choose(
        history,
        learner_last,
        Means {
            force_snapshot,
            log: true,
            across_epochs: false,
        },
    );
    if plan != SyncPlan::ReadLog {
        return plan;
    }

    let mut last = learner_last;
    for (zxid, _) in older.unwrap_or_default() {
        if !zxid.follows(last) {
            return SyncPlan::Snap;
        }
        last = *zxid;
        if last >= history.after() {
            return SyncPlan::Diff {
                after: learner_last,
            };
        }
    }

    SyncPlan::Snap
}

#[cfg(test)]
mod tests;

//! Rules on the order of zxids in a log, shared by recovery, learner synchronisation and
//! truncation.

use super::record::RawRecord;
use oxkeeper_proto::txn::is_refusal;
use oxkeeper_types::Zxid;

/// Whether `next` may directly follow `last`: it is the next number, which on a standalone server
/// may carry into the epoch (`ZooKeeperServer.getNextZxid`), or the first transaction of a later
/// epoch (`Leader.lead`).
pub(crate) fn comes_next(last: Zxid, next: Zxid) -> bool {
    is_next_number(last, next) || (next.epoch() > last.epoch() && next.counter() == 1)
}

/// Whether `next` is `last + 1`, which rules out a gap regardless of epochs.
pub(crate) fn is_next_number(last: Zxid, next: Zxid) -> bool {
    last.0.checked_add(1) == Some(next.0)
}

/// Whether transactions may be missing at an epoch boundary. Zxids do not show where an epoch
/// ended, but a snapshot between the two reveals a transaction that is not in the log. ZooKeeper
/// keeps its old log after a SNAP (BG013), and stores what it receives after a SNAP or TRUNC only
/// in its next snapshot. A snapshot at ⟨e, 0⟩ came from a leader that had proposed nothing yet, so
/// its name does not show what it holds.
pub(crate) fn hides_hole(last: Zxid, next: Zxid, snapshots: &[Zxid]) -> bool {
    last.epoch() != next.epoch()
        && snapshots
            .iter()
            .any(|snapshot| last < *snapshot && *snapshot < next)
}

/// Whether `record` is an error transaction without a zxid of its own. ZooKeeper 3.9.0 to 3.9.6
/// logs an undecodable request under the last assigned zxid, or under ⟨e, 0⟩ if the leader has
/// assigned none (the last `catch` in `PrepRequestProcessor.pRequestHelper`). It changes nothing
/// and is not part of the history.
pub(crate) fn repeats_zxid(last: Zxid, record: &RawRecord) -> bool {
    let zxid = record.zxid;
    let is_before_the_first =
        zxid.counter() == 0 && zxid.epoch() > last.epoch() && !is_next_number(last, zxid);
    is_refusal(&record.body) && (zxid == last || is_before_the_first)
}

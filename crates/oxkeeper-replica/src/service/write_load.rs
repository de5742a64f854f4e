//! Decides which writes of a ZooKeeper learner to stop when those in flight fill their memory.

use super::space::SMALL_WRITE_BYTES;
use crate::interface::footprint::{DEFAULT_OUTSTANDING_LIMIT, parts_weight, txn_weight, weight};
use crate::pipeline::flight::Weights;
use oxkeeper_proto::internal::multi_parts;
use oxkeeper_types::OpCode;

/// What a learner's default queue can hold in small writes. Up to this much, large writes have caused
/// the load, and only they are stopped.
const SMALL_LOAD_MAX: usize = DEFAULT_OUTSTANDING_LIMIT * SMALL_WRITE_BYTES;

/// What each request adds to [`WriteLoad::bytes`] beyond its weight. In a long queue, a tiny
/// transaction was measured at 1,250 bytes, which is about twice what the ledger counts. It can be
/// more just after the queues have doubled their capacity. Errors take less, and only
/// [`WriteLoad::is_flood`] counts them with it.
pub(crate) const QUEUED_BYTES: usize = 512;

/// What a request or a transaction adds to [`WriteLoad::small_bytes`], if its weight is `of_it`.
/// As for [`WriteLoad::stops`], `bytes` counts the parts of a multi, but not a decoded ACL.
#[inline]
pub(crate) fn small_weight(bytes: usize, of_it: usize) -> usize {
    // A transaction's header makes it longer than its request.
    if bytes <= weight(SMALL_WRITE_BYTES) {
        of_it
    } else {
        0
    }
}

#[inline]
pub(crate) fn weights_of(txn: &[u8], own_request: usize) -> Weights {
    let weight = txn_weight(txn);
    Weights {
        txn: weight,
        small: small_weight(txn.len() + parts_weight(multi_parts(txn)), weight),
        own_request,
    }
}

/// The writes in flight, and the room for them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteLoad {
    pub bytes: u64,
    pub small_bytes: usize,
    pub room: u64,
}

impl WriteLoad {
    #[inline]
    pub(crate) fn exceeds_room(self) -> bool {
        self.bytes > self.room
    }

    /// Whether it takes three quarters of what the other uses of memory leave, although writes are
    /// stopped sooner. The allocator and the kernel need the rest. `count` requests that are all
    /// errors take more than their weight, above all while they are committed.
    pub(crate) fn is_flood(self, count: usize) -> bool {
        self.bytes.max((count * QUEUED_BYTES) as u64) > self.room + self.room / 2
    }

    /// Whether to stop a write of `bytes` while the load exceeds its room. The sessions that hold the
    /// most are stopped first, which leaves room for the others.
    #[cold]
    pub(crate) fn stops(
        self,
        op: OpCode,
        bytes: usize,
        has_session_more_than: impl FnOnce(usize) -> bool,
    ) -> bool {
        // A ZooKeeper learner opens and ends sessions whatever the transaction says.
        if matches!(op, OpCode::CreateSession | OpCode::CloseSession) {
            return false;
        }

        if bytes > SMALL_WRITE_BYTES {
            let is_full = self.bytes > self.room + self.room / 4;
            let share = usize::try_from(self.room / 16).unwrap_or(usize::MAX);
            return is_full || has_session_more_than(share);
        }

        // A denial is a transaction too, so it saves nothing on a write as short as a delete.
        self.small_bytes > SMALL_LOAD_MAX && bytes > weight(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_launcher::records;
    use oxkeeper_proto::txn::Txn;
    use oxkeeper_types::{SessionId, Zxid};

    const MIB: usize = 1 << 20;

    fn load(mib: u64, small_mib: usize) -> WriteLoad {
        WriteLoad {
            bytes: mib << 20,
            small_bytes: small_mib * MIB,
            room: 16 << 20,
        }
    }

    #[test]
    fn heavy_sessions_are_stopped_first_and_small_writes_only_for_their_own_load() {
        let cases = [
            // The MiB of all and of small writes, the write, what its session has, and the result.
            (17, 0, OpCode::SetData, 5000, MIB, false),
            (17, 0, OpCode::SetData, 5000, 2 * MIB, true),
            (25, 0, OpCode::SetData, 5000, 0, true),
            (25, 3, OpCode::SetData, 4000, 2 * MIB, false),
            (17, 17, OpCode::SetData, 4000, 2 * MIB, true),
            (25, 5, OpCode::SetData, 4000, 0, true),
            (25, 25, OpCode::Delete, 100, MIB, false),
            (25, 25, OpCode::CloseSession, 0, 2 * MIB, false),
            (25, 25, OpCode::CreateSession, 4, 2 * MIB, false),
        ];

        for case @ (mib, small_mib, op, bytes, of_session, expected) in cases {
            let is_stopped = load(mib, small_mib).stops(op, bytes, |share| of_session > share);
            assert_eq!(is_stopped, expected, "{case:?}");
        }
    }

    #[test]
    fn a_short_multi_of_many_parts_is_no_small_write() {
        let is_small = |parts| {
            let txn = Txn::Multi(vec![Txn::Error { code: 0 }; parts]);
            let mut encoded = Vec::new();
            records::entry(SessionId(1), Zxid(1), txn).write(&mut encoded);
            assert!(encoded.len() < SMALL_WRITE_BYTES);
            weights_of(&encoded, 0).small > 0
        };
        assert!(is_small(10) && !is_small(150));
    }

    #[test]
    fn writes_are_stopped_before_their_learner_counts_as_flooding() {
        assert!(load(21, 21).stops(OpCode::SetData, 1000, |_| false));
        assert!(load(21, 0).stops(OpCode::SetData, 5000, |_| false));
        assert!(!load(24, 24).is_flood(49_000) && load(25, 25).is_flood(0));
        assert!(load(16, 16).is_flood(50_000));
    }
}

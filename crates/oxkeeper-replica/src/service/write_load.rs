//! Decides which writes of a ZooKeeper learner to stop when those in flight fill their memory.

use super::space::SMALL_WRITE_BYTES;
use crate::interface::footprint::{DEFAULT_OUTSTANDING_LIMIT, weight};
use oxkeeper_types::OpCode;

/// The small writes of light sessions take little memory, unless they exceed what two learners forward
/// by default.
const SMALL_WRITES_MAX: usize = 2 * DEFAULT_OUTSTANDING_LIMIT;

/// A session is light with up to this much in flight.
const PIPELINE_SHARE_MIN: usize = 8 * SMALL_WRITE_BYTES;

/// The writes in flight, and the room for them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteLoad {
    pub bytes: u64,
    pub count: usize,
    pub room: u64,
}

impl WriteLoad {
    #[inline]
    pub(crate) fn exceeds_room(self) -> bool {
        self.bytes > self.room
    }

    /// Whether there would be no memory left even if all transactions were errors.
    pub(crate) fn is_full_of_errors(self) -> bool {
        self.count > SMALL_WRITES_MAX && (self.count * weight(0)) as u64 > self.hard_limit()
    }

    fn hard_limit(self) -> u64 {
        self.room + self.room / 2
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

        let left = self.hard_limit().saturating_sub(self.bytes);
        let share = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        if bytes > SMALL_WRITE_BYTES {
            return left == 0 || has_session_more_than(share(self.room / 16));
        }

        // A denial is a transaction too, so it saves nothing on a lone write as short as a delete.
        let is_among_too_many = left == 0 && self.count > SMALL_WRITES_MAX && bytes > weight(0);
        is_among_too_many || has_session_more_than(share(left / 8).max(PIPELINE_SHARE_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_sessions_are_stopped_first_and_lone_small_writes_last() {
        const MIB: usize = 1 << 20;
        let cases = [
            // The load's MiB and count, the write, what its session has in flight, and the result.
            (17, 100, OpCode::SetData, 5000, MIB, false),
            (17, 100, OpCode::SetData, 5000, 2 * MIB, true),
            (25, 100, OpCode::SetData, 5000, 0, true),
            (17, 100, OpCode::SetData, 4000, MIB / 2, false),
            (17, 100, OpCode::SetData, 4000, MIB, true),
            (23, 100, OpCode::SetData, 4000, MIB / 2, true),
            (25, 2000, OpCode::SetData, 4000, 30_000, false),
            (25, 2000, OpCode::Delete, 100, 40_000, true),
            (25, 2001, OpCode::SetData, 4000, 0, true),
            (25, 2001, OpCode::Delete, 100, 0, false),
            (25, 2001, OpCode::CloseSession, 0, 2 * MIB, false),
            (25, 2001, OpCode::CreateSession, 4, 0, false),
        ];

        for case @ (mib, count, op, bytes, of_session, expected) in cases {
            let load = WriteLoad {
                bytes: mib << 20,
                count,
                room: 16 << 20,
            };
            let is_stopped = load.stops(op, bytes, |share| of_session > share);
            assert_eq!(is_stopped, expected, "{case:?}");
        }
    }
}

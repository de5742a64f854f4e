//! Decides which writes of a ZooKeeper learner to stop when those in flight fill their memory.

use super::space::SMALL_WRITE_BYTES;
use crate::interface::footprint::DEFAULT_OUTSTANDING_LIMIT;
use oxkeeper_types::OpCode;

/// Small writes take little memory unless they exceed what two learners forward by default.
const SMALL_WRITES_MAX: usize = 2 * DEFAULT_OUTSTANDING_LIMIT;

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

        let session_share = if bytes > SMALL_WRITE_BYTES {
            usize::try_from(self.room / 16).unwrap_or(usize::MAX)
        } else if self.count > SMALL_WRITES_MAX {
            SMALL_WRITE_BYTES
        } else {
            return false;
        };
        self.bytes > self.room + self.room / 2 || has_session_more_than(session_share)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_sessions_are_stopped_first_and_small_writes_only_in_great_numbers() {
        const MIB: usize = 1 << 20;
        let cases = [
            // The load's MiB and count, the write, what its session has in flight, and the result.
            (17, 100, OpCode::SetData, 5000, MIB, false),
            (17, 100, OpCode::SetData, 5000, 2 * MIB, true),
            (25, 100, OpCode::SetData, 5000, 0, true),
            (25, 2000, OpCode::SetData, 4000, 2 * MIB, false),
            (17, 2001, OpCode::SetData, 4000, 1000, false),
            (17, 2001, OpCode::SetData, 4000, 10_000, true),
            (25, 2001, OpCode::SetData, 4000, 0, true),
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

//! Decides which forwarded writes are rejected because the transactions in flight fill the memory.

use crate::interface::footprint::SMALL_WRITE_BYTES;

/// The weight of the transactions that the memory for writes holds.
#[derive(Clone, Copy)]
pub(super) struct TransactionRoom(usize);

impl TransactionRoom {
    /// A transaction is held both decoded and encoded.
    #[inline]
    pub(super) fn of(writes_room: u64) -> TransactionRoom {
        TransactionRoom(usize::try_from(writes_room).unwrap_or(usize::MAX) / 2)
    }

    #[inline]
    pub(super) fn holds(self, in_flight: usize) -> bool {
        in_flight <= self.0
    }

    /// For a member without a window, once the room is full. The sessions that hold the most are
    /// stopped first, which leaves room for the others. Small writes always proceed, because the
    /// member limits their number.
    pub(super) fn stops(
        self,
        in_flight: usize,
        write_bytes: usize,
        of_session: impl FnOnce() -> usize,
    ) -> bool {
        write_bytes > SMALL_WRITE_BYTES
            && (self.is_far_exceeded(in_flight) || self.is_large_share(of_session()))
    }

    /// A member's last write may exceed its window. That matters only if the write is large for this
    /// room, and many members send one at once.
    pub(super) fn stops_within_window(self, in_flight: usize, write_bytes: usize) -> bool {
        self.is_far_exceeded(in_flight) && self.is_large_share(write_bytes)
    }

    fn is_far_exceeded(self, in_flight: usize) -> bool {
        in_flight > self.0 + self.0 / 2
    }

    fn is_large_share(self, weight: usize) -> bool {
        weight > self.0 / 16
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_sessions_are_stopped_first_and_members_with_a_window_last() {
        let room = TransactionRoom::of(3_200_000);
        let (full, far_exceeded) = (2_000_000, 2_500_000);
        let (small, medium, large) = (4000, 100_000, 100_001);

        for (in_flight, write, session, without_window, with_window) in [
            (full, large, medium, false, false),
            (full, medium, large, true, false),
            (far_exceeded, small, large, false, false),
            (far_exceeded, medium, 0, true, false),
            (far_exceeded, large, 0, true, true),
        ] {
            assert_eq!(room.stops(in_flight, write, || session), without_window);
            assert_eq!(room.stops_within_window(in_flight, write), with_window);
        }
    }
}

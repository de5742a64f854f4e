//! Divides a long batch, which would not fit in the log's buffer, into pieces.
//!
//! If each piece took a sync, a disk with slow syncs could never catch up. If all shared one, a disk
//! with little bandwidth would report no progress for long, and count as hung. So as many share a
//! sync as earlier syncs allow, and fewer if the device has since become slower.

use super::disk_queue::bytes;
use crate::shared::sync_latency::WRITE_MS_MAX;
use oxkeeper_machine::time::{Duration, Instant};
use oxkeeper_types::persist::Persist;

const WRITE_TIME_MAX: Duration = Duration::from_millis(WRITE_MS_MAX);

/// How many requests it takes to reach `bytes_max`, or all of them.
pub(super) fn count_to_fill(batch: &[Persist], bytes_max: usize) -> usize {
    let mut length = 0;
    let is_full = |request: &Persist| {
        length += bytes(request);
        length >= bytes_max
    };
    batch
        .iter()
        .position(is_full)
        .map_or(batch.len(), |last| last + 1)
}

/// Yields the pieces for one sync. Each is written before the next is requested.
pub(super) struct Pieces<'a> {
    appends: &'a [Persist],
    piece_bytes: usize,
    start: Instant,
    /// How many requests it has yielded.
    pub count: usize,
}

impl<'a> Pieces<'a> {
    /// `None` unless the appends in the first `bytes_max` of `batch` exceed one piece.
    pub(super) fn of(batch: &'a [Persist], piece_bytes: usize, bytes_max: usize) -> Option<Self> {
        let batch = &batch[..count_to_fill(batch, bytes_max)];
        let is_append = |request: &&Persist| matches!(request, Persist::Append { .. });
        let appends = &batch[..batch.iter().take_while(is_append).count()];

        (count_to_fill(appends, piece_bytes) < appends.len()).then(|| Pieces {
            appends,
            piece_bytes,
            start: Instant::now(),
            count: 0,
        })
    }
}

impl<'a> Iterator for Pieces<'a> {
    type Item = &'a [Persist];

    fn next(&mut self) -> Option<&'a [Persist]> {
        let is_late = self.count > 0 && self.start.elapsed() >= WRITE_TIME_MAX;
        let rest = &self.appends[self.count..];
        if is_late || rest.is_empty() {
            return None;
        }

        let piece = &rest[..count_to_fill(rest, self.piece_bytes)];
        self.count += piece.len();
        Some(piece)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::Zxid;

    fn appends(count: i64) -> Vec<Persist> {
        let append = |zxid| Persist::Append {
            zxid: Zxid(zxid),
            txn: vec![0; 10].into(),
        };
        (1..=count).map(append).collect()
    }

    #[test]
    fn only_the_leading_appends_are_divided() {
        let batch = |count| [appends(count), vec![Persist::RollLog], appends(9)].concat();
        assert!(Pieces::of(&batch(3), 25, 1000).is_none());

        let batch = batch(7);
        let mut pieces = Pieces::of(&batch, 25, 1000).unwrap();
        pieces.start += Duration::from_secs(3600);
        assert_eq!(Vec::from_iter(pieces.map(<[_]>::len)), [3, 3, 1]);
    }

    #[test]
    fn pieces_end_at_the_bytes_that_may_share_a_sync() {
        let batch = appends(9);
        assert!(Pieces::of(&batch, 25, 0).is_none());

        let mut pieces = Pieces::of(&batch, 25, 50).unwrap();
        pieces.start += Duration::from_secs(3600);
        assert_eq!(Vec::from_iter(pieces.map(<[_]>::len)), [3, 2]);
    }

    #[test]
    fn a_slow_device_gets_one_piece_per_sync() {
        let batch = appends(7);
        let mut pieces = Pieces::of(&batch, 25, 1000).unwrap();
        pieces.start -= WRITE_TIME_MAX;

        assert_eq!(pieces.by_ref().count(), 1);
        assert_eq!(pieces.count, 3);
    }
}

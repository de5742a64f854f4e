//! Remembers where recent transactions lie in the log, so that a reader need not scan a large file
//! from its start each time that a learner falls behind.

use super::{LogReader, LogWriter};
use crate::disk::Disk;
use crate::error::StorageResult;
use crate::log::record::Position;
use oxkeeper_types::Zxid;
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

const BYTES_BETWEEN: u64 = 4 << 20;
const POSITIONS_MAX: usize = 1024;

#[derive(Clone, Debug, Default)]
pub struct LogPositions {
    /// Oldest first.
    positions: VecDeque<Position>,
    /// [`LogWriter::bytes_appended`] at the last of them.
    noted_at: u64,
}

impl LogPositions {
    /// Call this after a sync.
    pub fn note(&mut self, log: &LogWriter) {
        if log.bytes_appended() - self.noted_at < BYTES_BETWEEN {
            return;
        }

        self.noted_at = log.bytes_appended();
        if self.positions.len() == POSITIONS_MAX {
            self.positions.pop_front();
        }
        self.positions.extend(log.position());
    }

    /// Like [`LogReader::open`]. The transaction `from` must be in the log already, so that a
    /// position in a truncated file cannot apply.
    pub fn open(&self, disk: Arc<dyn Disk>, dir: &Path, from: Zxid) -> StorageResult<LogReader> {
        let mut reader = LogReader::open(disk, dir, from)?;
        if let Some(position) = self.positions.iter().rfind(|known| known.last < from) {
            reader.skip_to(position)?;
        }
        Ok(reader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Dirs;
    use crate::fault_disk::FaultDisk;
    use crate::log::LogOptions;

    #[test]
    fn a_reader_starts_near_its_transaction_in_any_file() {
        let disk = FaultDisk::new();
        let dirs = Dirs::new(Path::new("/data"), None);
        disk.create_dir_all(&dirs.logs).unwrap();
        let options = LogOptions {
            preallocate_bytes: 0,
            ..LogOptions::default()
        };
        let mut log = LogWriter::new(Arc::new(disk.clone()), dirs.clone(), options, Zxid::ZERO);
        let mut positions = LogPositions::default();

        for zxid in (1..=12).map(Zxid) {
            let mut body = vec![1; 1_000_000];
            body[12..20].copy_from_slice(&zxid.0.to_be_bytes());
            log.append(zxid, &body).unwrap();
            log.sync().unwrap();
            positions.note(&log);
            if zxid == Zxid(7) {
                log.roll().unwrap();
            }
        }

        // Only a reader that skips the first record can get past it.
        disk.damage(&dirs.log_path(Zxid(1)), |bytes| bytes[1000] ^= 1);
        for from in 6..=12 {
            let mut reader = positions
                .open(Arc::new(disk.clone()), &dirs.logs, Zxid(from))
                .unwrap();
            let read = std::iter::from_fn(|| reader.read_next().unwrap());
            assert!(read.map(|record| record.zxid.0).eq(from..=12));
        }
    }
}

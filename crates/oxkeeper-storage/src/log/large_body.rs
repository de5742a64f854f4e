//! Reads a large record in slices, so that a reader's memory does not depend on the size of values.

use super::reader::LogReader;
use crate::snapshot::format::Checksum;
use std::io;

/// The body of a valid record, which is still in the file.
pub struct LargeBody {
    /// Where the next slice starts.
    offset: u64,
    left: usize,
    expected: u32,
    /// Of the slices so far, because a second read could return other bytes.
    checksum: Checksum,
}

impl LargeBody {
    pub(super) fn new(offset: u64, length: usize, checksum: u32) -> LargeBody {
        LargeBody {
            offset,
            left: length,
            expected: checksum,
            checksum: Checksum::default(),
        }
    }

    /// The number of bytes that have not been read.
    pub fn left(&self) -> usize {
        self.left
    }

    /// Fills `slice`, which must not exceed the rest. `log` must not have been read since it
    /// returned this body. The last slice fails if any slice was wrong.
    pub fn read(&mut self, log: &LogReader, slice: &mut [u8]) -> io::Result<()> {
        assert!(slice.len() <= self.left, "a slice ends within its record");
        log.read_at(self.offset, slice)?;
        self.checksum.update(slice);
        self.offset += slice.len() as u64;
        self.left -= slice.len();

        if self.left == 0 && self.checksum.value() != self.expected {
            return Err(io::Error::other("the log has changed while it was read"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::Dirs;
    use crate::disk::Disk;
    use crate::fault_disk::FaultDisk;
    use crate::log::{LogOptions, LogReader, LogWriter};
    use oxkeeper_types::Zxid;
    use std::path::Path;
    use std::sync::Arc;

    const SLICE_BYTES: usize = 64 << 10;

    fn body(zxid: i64, length: usize) -> Vec<u8> {
        let mut body = Vec::from_iter((0..length).map(|n| (n % 251) as u8));
        body[12..20].copy_from_slice(&zxid.to_be_bytes());
        body
    }

    /// The log is rolled before the third record.
    fn log_of(lengths: &[usize]) -> (FaultDisk, Dirs) {
        let disk = FaultDisk::new();
        let dirs = Dirs::new(Path::new("/data"), None);
        disk.create_dir_all(&dirs.logs).unwrap();
        let options = LogOptions {
            preallocate_bytes: 0,
            ..LogOptions::default()
        };

        let mut log = LogWriter::new(Arc::new(disk.clone()), dirs.clone(), options, Zxid::ZERO);
        for (zxid, length) in (1..).zip(lengths) {
            if zxid == 3 {
                log.roll().unwrap();
            }
            log.append(Zxid(zxid), &body(zxid, *length)).unwrap();
            log.sync().unwrap();
        }
        (disk, dirs)
    }

    fn open(disk: &FaultDisk, dirs: &Dirs) -> LogReader {
        LogReader::open(Arc::new(disk.clone()), &dirs.logs, Zxid(1)).unwrap()
    }

    #[test]
    fn only_records_above_the_limit_stay_in_the_file() {
        let lengths = [100, 3 * SLICE_BYTES + 7, SLICE_BYTES + 1, SLICE_BYTES, 100];
        let (disk, dirs) = log_of(&lengths);
        let mut log = open(&disk, &dirs);

        for (zxid, length) in (1..).zip(lengths) {
            let (record, large) = log.read_next_within(SLICE_BYTES).unwrap().unwrap();
            assert_eq!(record.zxid, Zxid(zxid));
            assert_eq!(large.is_some(), length > SLICE_BYTES);
            assert!(record.body.len() <= SLICE_BYTES);

            let mut read = record.body.to_vec();
            if let Some(mut large) = large {
                read = vec![0; large.left()];
                for slice in read.chunks_mut(SLICE_BYTES) {
                    large.read(&log, slice).unwrap();
                }
            }
            assert!(read == body(zxid, length));
        }
        assert!(log.read_next_within(SLICE_BYTES).unwrap().is_none());
    }

    #[test]
    fn corruption_is_found_before_the_first_slice_or_with_the_last() {
        let (disk, dirs) = log_of(&[2 * SLICE_BYTES, 100, 100]);
        let mut log = open(&disk, &dirs);
        let (_, large) = log.read_next_within(SLICE_BYTES).unwrap().unwrap();
        let mut large = large.unwrap();

        disk.damage(&dirs.log_path(Zxid(1)), |bytes| bytes[1000] ^= 1);
        let mut slice = vec![0; SLICE_BYTES];
        large.read(&log, &mut slice).unwrap();
        assert!(large.read(&log, &mut slice).is_err());
        assert!(open(&disk, &dirs).read_next_within(SLICE_BYTES).is_err());
    }
}

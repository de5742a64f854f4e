//! Examines a corrupt part of a log file in bounded memory, however long the file is and whatever
//! its lengths claim.

use super::format::{self, BODY_BYTES_MIN, RECORD_END, RECORD_HEAD_BYTES, record_bytes};
use super::record::record_at;
use crate::disk::DiskFile;
use crate::snapshot::format::Checksum;
use std::io;
use std::ops::Range;

pub(super) const WINDOW_BYTES: u64 = 4 << 20;
const HEAD: u64 = RECORD_HEAD_BYTES as u64;

/// Caches the part of a file that was read last.
pub(super) struct Window<'a> {
    file: &'a dyn DiskFile,
    size: u64,
    start: u64,
    bytes: Option<Vec<u8>>,
}

impl<'a> Window<'a> {
    pub(crate) fn new(file: &'a dyn DiskFile, size: u64) -> Window<'a> {
        Window {
            file,
            size,
            start: 0,
            bytes: None,
        }
    }

    /// Bytes past the end of the file read as zeros.
    pub(crate) fn get(&mut self, range: Range<u64>) -> io::Result<&[u8]> {
        let covers = |bytes: &Vec<u8>| {
            self.start <= range.start && range.end <= self.start + bytes.len() as u64
        };
        if !self.bytes.as_ref().is_some_and(covers) {
            let mut bytes = vec![0; (range.end - range.start) as usize];
            self.file.read_at(range.start, &mut bytes)?;
            self.start = range.start;
            self.bytes = Some(bytes);
        }

        let bytes = self.bytes.as_deref().unwrap_or_default();
        Ok(&bytes[(range.start - self.start) as usize..(range.end - self.start) as usize])
    }

    /// Splits `range` into parts that fit the window. An empty range is one part.
    pub(crate) fn pieces(
        &self,
        range: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = Range<u64>> + use<> {
        let Range { start, end } = range;
        let size = self.size;
        (0..(end - start).div_ceil(size).max(1))
            .map(move |n| start + n * size..end.min(start + (n + 1) * size))
    }

    /// The checksum of the body of the record that occupies `record`.
    pub(crate) fn body_checksum(&mut self, record: Range<u64>) -> io::Result<u32> {
        let mut checksum = Checksum::default();
        for piece in self.pieces(record.start + HEAD..record.end - 1) {
            checksum.update(self.get(piece)?);
        }
        Ok(checksum.value())
    }

    /// `range` starts where reading stopped.
    pub(crate) fn look_beyond(&mut self, range: Range<u64>) -> io::Result<Beyond> {
        let written = range.start..self.written_end(range)?;
        let last_record = self.find_record(written.clone(), true)?;
        let next_record = if last_record.is_some() {
            self.find_record(written.clone(), false)?
        } else {
            None
        };
        let is_whole = self.is_record(written.start..next_record.unwrap_or(written.end))?;

        Ok(Beyond {
            written_end: written.end,
            next_record,
            last_record,
            is_whole,
        })
    }

    fn written_end(&mut self, range: Range<u64>) -> io::Result<u64> {
        for piece in self.pieces(range.clone()).rev() {
            if let Some(last) = self.get(piece.clone())?.iter().rposition(|byte| *byte != 0) {
                return Ok(piece.start + last as u64 + 1);
            }
        }
        Ok(range.start)
    }

    /// The first or last valid record that starts after the first byte of `range`, and ends within
    /// it.
    fn find_record(&mut self, range: Range<u64>, last: bool) -> io::Result<Option<u64>> {
        let file = self.file;
        let size = self.size;
        let mut pieces = self.pieces(range.end.min(range.start + 1)..range.end);
        while let Some(mut piece) = next(&mut pieces, last) {
            let start = piece.start;
            let end = range.end.min(piece.end + HEAD);
            let bytes = self.get(start..end)?;
            while let Some(at) = next(&mut piece, last) {
                let rest = &bytes[(at - start) as usize..];
                let Some(record_end) = format::claimed_bytes(rest).map(|bytes| at + bytes as u64)
                else {
                    continue;
                };

                let is_valid = if record_end <= end {
                    record_at(rest).is_some()
                } else {
                    record_end <= range.end && Window::new(file, size).is_record(at..record_end)?
                };
                if is_valid {
                    return Ok(Some(at));
                }
            }
        }

        Ok(None)
    }

    /// Whether `range` is one whole record, whatever length it claims.
    fn is_record(&mut self, range: Range<u64>) -> io::Result<bool> {
        if range.end - range.start < record_bytes(BODY_BYTES_MIN) as u64
            || self.get(range.end - 1..range.end)? != [RECORD_END]
        {
            return Ok(false);
        }

        let checksum = u64::from(self.body_checksum(range.clone())?);
        Ok(self.get(range.start..range.start + 8)? == checksum.to_be_bytes())
    }
}

fn next<I: DoubleEndedIterator>(items: &mut I, from_back: bool) -> Option<I::Item> {
    if from_back {
        items.next_back()
    } else {
        items.next()
    }
}

/// What a file contains after the offset where reading stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Beyond {
    /// One past the last non-zero byte, or the offset of the stop if there is none.
    pub written_end: u64,
    /// Where the first and the last whole, valid record after the stop start.
    pub next_record: Option<u64>,
    pub last_record: Option<u64>,
    /// The bytes from the stop to the next record or the end have a valid checksum. The record was
    /// therefore written completely, and its length field is corrupt.
    pub is_whole: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Disk;
    use crate::fault_disk::FaultDisk;
    use std::path::Path;

    #[test]
    fn the_size_of_the_window_does_not_change_the_result() {
        let disk = FaultDisk::new();
        let mut log = Vec::new();
        let mut starts = Vec::new();
        for length in [40, 100, 33, 64] {
            starts.push(log.len() as u64);
            format::write_record(&mut log, &vec![7; length]);
        }
        let written_end = log.len() as u64;
        log.resize(log.len() + 50, 0);

        disk.create_dir_all(Path::new("/logs")).unwrap();
        let file = disk.create(Path::new("/logs/log.1")).unwrap();

        for at in 0..log.len() {
            let mut corrupt = log.clone();
            corrupt[at] ^= 0x40;
            file.write_at(0, &corrupt).unwrap();
            let look = |size| {
                Window::new(&*file, size)
                    .look_beyond(0..log.len() as u64)
                    .unwrap()
            };

            let expected = look(WINDOW_BYTES);
            if at < starts[1] as usize {
                let next_record = Some(starts[1]);
                let last_record = Some(starts[3]);
                let is_whole = (8..12).contains(&at);
                assert_eq!(
                    expected,
                    Beyond {
                        written_end,
                        next_record,
                        last_record,
                        is_whole
                    }
                );
            }
            assert_eq!([1, 13, 64, 200].map(look), [expected; 4], "byte {at}");
        }
    }
}

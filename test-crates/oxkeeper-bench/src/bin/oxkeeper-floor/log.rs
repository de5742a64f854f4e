//! The cheapest durable log: one direct, synchronous write per batch into a ring of blocks that
//! already exist.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

const BLOCK_BYTES: usize = 4096;
const WRITE_BYTES_MAX: usize = 4 << 20;
const RING_BYTES: usize = 64 << 20;
#[cfg(target_os = "linux")]
const FLAGS: i32 = libc::O_DIRECT | libc::O_DSYNC;
#[cfg(not(target_os = "linux"))]
const FLAGS: i32 = libc::O_DSYNC;

pub(crate) struct Log {
    file: File,
    offset: usize,
    buffer: Vec<u8>,
}

impl Log {
    pub(crate) fn create(path: &Path) -> io::Result<Log> {
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .custom_flags(FLAGS)
            .open(path)?;
        let mut log = Log {
            file,
            offset: 0,
            buffer: vec![0; WRITE_BYTES_MAX + BLOCK_BYTES],
        };
        log.append(&vec![0; RING_BYTES])?;
        Ok(log)
    }

    /// Returns once `batch` is durable.
    pub(crate) fn append(&mut self, batch: &[u8]) -> io::Result<()> {
        let start = self.buffer.as_ptr().align_offset(BLOCK_BYTES);
        for part in batch.chunks(WRITE_BYTES_MAX) {
            let blocks = &mut self.buffer[start..][..part.len().next_multiple_of(BLOCK_BYTES)];
            blocks[..part.len()].copy_from_slice(part);
            if self.offset + blocks.len() > RING_BYTES {
                self.offset = 0;
            }
            self.file.write_all_at(blocks, self.offset as u64)?;
            self.offset += blocks.len();
        }

        Ok(())
    }
}

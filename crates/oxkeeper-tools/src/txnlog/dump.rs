//! Prints a log record by record, and optionally writes a copy with corrected checksums.

use super::line::line;
use crate::console::{Console, Outcome, Stopped};
use crate::java::dates::Dates;
use bytes::Bytes;
use oxkeeper_storage::log::format::{self, HEADER_BYTES, MAGIC, RECORD_END};
use oxkeeper_storage::log::frames::{Frame, Frames};
use oxkeeper_storage::snapshot::compression::FileSink;
use oxkeeper_storage::{Disk, RealDisk, StorageError};
use std::collections::VecDeque;
use std::io::{BufRead, Write};
use std::path::{Path, PathBuf};

pub(crate) struct Mode {
    /// Writes `<file>.fixed`.
    pub recover: bool,
    /// Also prints valid records during recovery.
    pub verbose: bool,
    /// Fixes checksums without prompting.
    pub yes: bool,
}

/// ZooKeeper's default `preAllocSize`.
const PREALLOCATED_BYTES: u64 = 64 << 20;

/// ZooKeeper extends the file when less than this is left.
const MARGIN_BYTES: u64 = 4096;

pub(crate) fn dump(path: &Path, mode: &Mode, console: &mut Console<'_>) -> Outcome {
    let mut repaired = if mode.recover {
        Some(RepairedLog::create(path)?)
    } else {
        None
    };
    let outcome = Frames::open(&RealDisk, path)
        .map_err(Stopped::uncaught)
        .and_then(|frames| dump_records(path, frames, mode, repaired.as_mut(), console));

    // Finish the copy even if reading failed, so that it holds every record up to there.
    let Some(repaired) = repaired else {
        return outcome;
    };

    let name = repaired.path.clone();
    let fixed = repaired.fixed;
    let written = repaired.finish().map_err(Stopped::uncaught);
    outcome.and(written)?;

    writeln!(
        console.out,
        "Recovery file {} has been written with {fixed} fixed CRC error(s)",
        name.display()
    )?;
    Ok(())
}

fn dump_records(
    path: &Path,
    mut frames: Frames,
    mode: &Mode,
    mut repaired: Option<&mut RepairedLog>,
    console: &mut Console<'_>,
) -> Outcome {
    let header = frames
        .header()
        .map_err(|error| unreadable(path, 0, &error))?;
    if header.magic != MAGIC {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        return Err(Stopped::new(2, format!("Invalid magic number for {name}")));
    }

    let dbid = header.dbid;
    let version = header.version;
    writeln!(
        console.out,
        "ZooKeeper Transactional Log File with dbid {dbid} txnlog format version {version}"
    )?;
    if let Some(repaired) = &mut repaired {
        repaired.write(&header.bytes)?;
    }

    let dates = Dates::here();
    let mut responses = Responses::default();
    let mut count = 0;
    while let Some(Frame { checksum, body }) = frames
        .next_frame()
        .map_err(|error| unreadable(path, count, &error))?
    {
        let actual = i64::from(format::adler32(&body));
        let mut kept = checksum;
        let show = |prefix: &str, body: &Bytes, console: &mut Console<'_>| -> Outcome {
            let line = line(body, &dates).map_err(|error| unreadable(path, count, &error))?;
            Ok(write!(console.out, "{prefix}{line}")?)
        };

        if checksum != actual {
            match &mut repaired {
                Some(repaired) if mode.yes => {
                    show("CRC FIXED - ", &body, console)?;
                    kept = actual;
                    repaired.fixed += 1;
                }
                Some(repaired) => {
                    show("CRC ERROR - ", &body, console)?;
                    if responses.confirm_fix(console)? {
                        kept = actual;
                        repaired.fixed += 1;
                    }
                }
                None => show("CRC ERROR - ", &body, console)?,
            }
        }

        if !mode.recover || mode.verbose {
            show("", &body, console)?;
        }
        if frames
            .end_byte()
            .map_err(|error| unreadable(path, count, &error))?
            != RECORD_END
        {
            return Err(Stopped::new(1, "Last transaction was partial."));
        }

        if let Some(repaired) = &mut repaired {
            repaired.write_record(kept, &body)?;
        }
        count += 1;
    }

    writeln!(console.out, "EOF reached after {count} txns.")?;
    Ok(())
}

fn unreadable(path: &Path, count: u64, error: &dyn std::fmt::Display) -> Stopped {
    let path = path.display();
    Stopped::uncaught(format!(
        "{path}: the record after {count} transactions cannot be read: {error}. Run `oxkeeper \
         verify` to see whether a server can start"
    ))
}

/// Buffered words of the user's input.
#[derive(Default)]
struct Responses(VecDeque<String>);

impl Responses {
    fn next(&mut self, input: &mut dyn BufRead) -> Result<String, Stopped> {
        loop {
            if let Some(word) = self.0.pop_front() {
                return Ok(word);
            }

            let mut line = String::new();
            if input.read_line(&mut line).map_err(Stopped::uncaught)? == 0 {
                return Err(Stopped::uncaught(
                    "the input ended without a response: use --yes to fix all records without \
                     prompting",
                ));
            }
            self.0.extend(line.split_whitespace().map(str::to_owned));
        }
    }

    fn confirm_fix(&mut self, console: &mut Console<'_>) -> Result<bool, Stopped> {
        loop {
            write!(console.out, "Would you like to fix it (Yes/No/Abort) ? ")?;
            console.out.flush()?;
            match self
                .next(console.input)?
                .chars()
                .next()
                .map(|c| c.to_ascii_uppercase())
            {
                Some('Y') => return Ok(true),
                Some('N') => return Ok(false),
                Some('A') => return Err(Stopped::new(0, "Recovery aborted.")),
                _ => {}
            }
        }
    }
}

/// The repaired copy. It is padded like a live log, so that its length matches ZooKeeper's.
struct RepairedLog {
    path: PathBuf,
    sink: FileSink,
    written: u64,
    length: u64,
    fixed: u64,
}

impl RepairedLog {
    fn create(log: &Path) -> Result<RepairedLog, Stopped> {
        let mut name = log.as_os_str().to_owned();
        name.push(".fixed");
        let path = PathBuf::from(name);
        if path.exists() {
            return Err(Stopped::new(
                1,
                format!(
                    "Recovery file {} already exists or not writable",
                    path.display()
                ),
            ));
        }

        let file = RealDisk
            .create(&path)
            .map_err(|e| Stopped::uncaught(StorageError::io("create", &path, e)))?;
        Ok(RepairedLog {
            path,
            sink: FileSink::new(file),
            written: 0,
            length: HEADER_BYTES as u64,
            fixed: 0,
        })
    }

    fn write(&mut self, bytes: &[u8]) -> Outcome {
        self.sink
            .write_all(bytes)
            .map_err(|e| Stopped::uncaught(StorageError::io("write", &self.path, e)))?;
        self.written += bytes.len() as u64;
        Ok(())
    }

    fn write_record(&mut self, checksum: i64, body: &[u8]) -> Outcome {
        if self.written > self.length {
            let end = self.written + PREALLOCATED_BYTES;
            self.length = end - end % PREALLOCATED_BYTES;
        } else if self.written + MARGIN_BYTES >= self.length {
            self.length += PREALLOCATED_BYTES;
        }

        self.write(&checksum.to_be_bytes())?;
        self.write(&(body.len() as i32).to_be_bytes())?;
        self.write(body)?;
        self.write(&[RECORD_END])
    }

    fn finish(self) -> Result<(), StorageError> {
        let path = self.path;
        let length = self.length;
        let written = self.written;
        self.sink
            .finish()
            .map_err(|e| StorageError::io("write", &path, e))?;

        if written > 0 && length > written {
            let file = RealDisk
                .open(&path)
                .map_err(|e| StorageError::io("open", &path, e))?;
            file.set_length(length)
                .map_err(|e| StorageError::io("extend", &path, e))?;
        }
        Ok(())
    }
}

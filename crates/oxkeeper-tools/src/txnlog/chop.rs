//! Copies a log up to a zxid, like ZooKeeper's `LogChopper`.

use crate::console::Console;
use oxkeeper_proto::jute::DecodeError;
use oxkeeper_proto::txn::TxnEntry;
use oxkeeper_storage::log::format::{self, MAGIC, RECORD_END};
use oxkeeper_storage::log::frames::{Frame, FrameError, Frames};
use oxkeeper_storage::snapshot::compression::FileSink;
use oxkeeper_storage::{Disk, StorageError};
use oxkeeper_types::Zxid;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Returns whether `target` now ends exactly at `zxid`, or why the copy failed. The outer error is
/// a console error.
///
/// ZooKeeper reports failure if `zxid` is the log's last transaction, although the copy is complete
/// (TL082).
pub(crate) fn chop(
    disk: &dyn Disk,
    log: &Path,
    target: &Path,
    zxid: i64,
    console: &mut Console<'_>,
) -> io::Result<Result<bool, ChopError>> {
    let target_error = |source| ChopError::Target {
        path: target.to_path_buf(),
        source,
    };
    let frames = match Frames::open(disk, log) {
        Ok(frames) => frames,
        Err(error) => return Ok(Err(ChopError::Open(error))),
    };
    let mut sink = match disk.create(target) {
        Ok(file) => FileSink::new(file),
        Err(error) => return Ok(Err(target_error(error))),
    };

    let chopped = match copy(frames, &mut sink, Zxid(zxid), console) {
        Ok(chopped) => Ok(chopped),
        Err(ChopError::Console(error)) => return Err(error),
        Err(error) => Err(error),
    };
    Ok(match sink.finish() {
        Ok(_) => chopped,
        Err(error) => Err(target_error(error)),
    })
}

/// Why a log could not be copied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ChopError {
    #[error("For input string: \"{0}\"")]
    InvalidZxid(String),
    #[error(transparent)]
    Open(StorageError),
    #[error("{}: {source}", path.display())]
    Target { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Write(io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("CRC doesn't match {checksum} vs {actual}")]
    Checksum { checksum: i64, actual: i64 },
    #[error("Last transaction was partial.")]
    Partial,
    /// [`chop`] returns this as its outer error.
    #[error(transparent)]
    Console(#[from] io::Error),
}

fn copy(
    mut frames: Frames,
    sink: &mut FileSink,
    zxid: Zxid,
    console: &mut Console<'_>,
) -> Result<bool, ChopError> {
    let header = frames.header()?;
    if header.magic != MAGIC {
        writeln!(console.err, "Invalid magic number in txn log file")?;
        return Ok(false);
    }

    let dbid = header.dbid;
    let version = header.version;
    writeln!(
        console.out,
        "ZooKeeper Transactional Log File with dbid {dbid} txnlog format version {version}"
    )?;

    let write = |sink: &mut FileSink, bytes: &[u8]| sink.write_all(bytes).map_err(ChopError::Write);
    write(sink, &header.bytes)?;

    let mut count = 0;
    let mut previous = None;
    while let Some(Frame { checksum, body }) = frames.next_frame()? {
        let actual = i64::from(format::adler32(&body));
        if checksum != actual {
            return Err(ChopError::Checksum { checksum, actual });
        }

        let found = TxnEntry::read(&body)?.header.zxid;
        if frames.end_byte()? != RECORD_END {
            writeln!(console.out, "Last transaction was partial.")?;
            return Err(ChopError::Partial);
        }

        if let Some(previous) = previous {
            report_gap(previous, found, console.out)?;
        }
        if found > zxid {
            if previous != Some(zxid) {
                writeln!(console.out, "This log does not contain zxid {:x}", zxid.0)?;
                return Ok(false);
            }
            writeln!(
                console.out,
                "Chopping at {:x} new log has {count} records",
                zxid.0
            )?;
            return Ok(true);
        }

        write(sink, &checksum.to_be_bytes())?;
        write(sink, &(body.len() as i32).to_be_bytes())?;
        write(sink, &body)?;
        write(sink, &[RECORD_END])?;
        previous = Some(found);
        count += 1;
    }

    writeln!(console.out, "EOF reached after {count} txns.")?;
    if previous != Some(zxid) {
        return Ok(false);
    }

    writeln!(
        console.out,
        "Chopping at {:x} new log has {count} records",
        zxid.0
    )?;
    Ok(true)
}

fn report_gap(previous: Zxid, found: Zxid, out: &mut dyn Write) -> io::Result<()> {
    if previous.0.wrapping_add(1) == found.0 {
        return Ok(());
    }

    let kind = match (previous.epoch() == found.epoch(), found.counter() == 1) {
        (true, _) => "intra",
        (false, false) => "inter",
        (false, true) => return Ok(()),
    };
    writeln!(
        out,
        "There is {kind}-epoch gap between {:x} and {:x}",
        previous.0, found.0
    )
}

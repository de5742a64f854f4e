//! A point-in-time view of the files of a running server, for tools that inspect them.
//!
//! Without it, a reader finds the zeros at the end of the current log, then records that were
//! appended meanwhile, and reports corruption.

use crate::disk::{Disk, DiskFile, read_all};
use crate::error::{StorageError, StorageResult};
use crate::names::{Dirs, LAST_SYNCED, list_logs};
use crate::overlay_disk::OverlayDisk;
use crate::read_only_disk::ReadOnlyDisk;
use std::io;
use std::sync::Arc;

/// Hides files created and log records appended after this call. Writes to the view stay in memory.
///
/// The last record may look torn, and files that the server purges still disappear, so callers
/// should retry on damage.
pub fn freeze(disk: Arc<dyn Disk>, dirs: &Dirs) -> StorageResult<OverlayDisk> {
    // Read first, so that it is never ahead of the log. Recovery reports whatever cannot be read or
    // listed here.
    let marker = dirs.snapshots.join(LAST_SYNCED);
    let last_synced = read_all(&*disk, &marker);

    let listings = [&dirs.snapshots, &dirs.logs]
        .into_iter()
        .filter_map(|dir| Some((dir.clone(), disk.list(dir).ok()?)));
    let below = ReadOnlyDisk {
        listings: listings.collect(),
        ..ReadOnlyDisk::new(disk, Arc::new(|_| Ok(())))
    };
    let view = OverlayDisk::new(Arc::new(below));

    if let Ok(bytes) = last_synced {
        view.create(&marker)
            .and_then(|file| file.write_at(0, &bytes))
            .map_err(|e| StorageError::io("read", &marker, e))?;
    }

    if let Some(log) = list_logs(&view, &dirs.logs).unwrap_or_default().last() {
        view.open(&log.path)
            .and_then(|file| pin_padding(&*file))
            .map_err(|e| StorageError::io("read", &log.path, e))?;
    }

    Ok(view)
}

/// Replaces the trailing zeros with the overlay's own. Logs are written in order, so everything
/// before the last non-zero byte is final.
fn pin_padding(file: &dyn DiskFile) -> io::Result<()> {
    static ZEROS: [u8; 1 << 16] = [0; _];
    let length = file.length()?;
    let mut end = length;
    let mut buffer = ZEROS.to_vec();

    while end > 0 {
        end = end.saturating_sub(buffer.len() as u64);
        let count = file.read_at(end, &mut buffer)?;
        if buffer[..count] != ZEROS[..count] {
            end += buffer[..count]
                .iter()
                .rposition(|byte| *byte != 0)
                .map_or(0, |last| last as u64 + 1);
            break;
        }
    }

    file.set_length(end)?;
    file.set_length(length)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_disk::FaultDisk;
    use std::path::Path;

    #[test]
    fn later_records_logs_and_sync_markers_stay_hidden() {
        let disk = FaultDisk::new();
        let dirs = Dirs::new(Path::new("/d"), None);
        disk.create_dir_all(&dirs.logs).unwrap();
        let paths = ["log.1", LAST_SYNCED].map(|name| dirs.logs.join(name));
        let [log, marker] = paths.each_ref().map(|path| disk.create(path).unwrap());
        log.set_length(200_000).unwrap();
        log.write_at(70_000, b"old").unwrap();
        marker.write_at(0, b"1").unwrap();

        let state = |disk: &dyn Disk| {
            (
                disk.list(&dirs.logs).unwrap(),
                paths.each_ref().map(|path| read_all(disk, path).unwrap()),
            )
        };
        let before = state(&disk);

        let view = freeze(Arc::new(disk.clone()), &dirs).unwrap();
        log.write_at(70_003, &[1; 150_000]).unwrap();
        marker.write_at(0, b"2").unwrap();
        disk.create(&dirs.logs.join("log.3")).unwrap();
        assert!(state(&view) == before);
    }
}
